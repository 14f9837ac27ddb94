//! The `mnemon` binary: a standalone node for Redis clients, and the tools to operate it.
//!
//! This crate handles the command line, logging, signals and exit statuses; the node itself is in
//! `mnemon-node`. Exit status 0 means success, and 1 means that a running node rejected the request. Status 2
//! means an invalid command line or setting, an address that cannot be bound, or an unreachable node. Only
//! `check alarms` differs: it uses the statuses of monitoring plugins. Every error is reported in one line on
//! stderr.

mod arguments;
mod backups;
mod bench;
mod check;
mod client;
mod clients;
mod cluster;
mod config;
mod ctl;
mod descriptors;
mod erlang;
mod erlang_port;
mod error;
mod fetch;
mod help;
mod http_client;
mod lab;
mod layers;
mod logging;
mod operator;
mod output;
mod progress;
mod reference;
mod repair;
mod serve;
mod shell;
mod signals;
mod start_command;
mod stop;
mod systemd;
mod trust;
mod usage_errors;
mod values;
mod variables;
mod webhook;

use std::io::Write as _;
use std::process::ExitCode;

use arguments::Parsed;
use error::CliError;

fn main() -> ExitCode {
    mnemon_allocator::keep_freed_memory();
    // `bench`, `fetch` and `lab` open many connections. Only `serve` needs to know the limit, and checks it itself.
    drop(rlimit::increase_nofile_limit(u64::MAX));
    let words: Vec<_> = std::env::args_os().collect();
    if let [_, command, directory] = &*words
        && command == erlang_port::COMMAND
    {
        return finish(erlang_port::run(directory.as_ref()).map(|()| ExitCode::SUCCESS));
    }
    let outcome = match arguments::parse(words) {
        Parsed::Serve(settings) => serve::run(settings),
        Parsed::Config(question, settings) => config::run(&question, &settings),
        Parsed::Ctl(question) => ctl::run(&question),
        Parsed::Check(question) => return finish(check::run(&question)),
        Parsed::Repair(repair) => return finish(repair::run(&repair)),
        Parsed::Bench(bench) => return finish(bench::run(bench)),
        Parsed::Fetch(fetch) => return finish(fetch::run(fetch)),
        Parsed::Lab(lab) => return finish(lab::run(&lab)),
        Parsed::Shell(shell) => return finish(shell::run(shell)),
        Parsed::Text(text) => {
            output::print(&text);
            return ExitCode::SUCCESS;
        }
        Parsed::Refused(error) => Err(error),
    };
    finish(outcome.map(|()| ExitCode::SUCCESS))
}

fn finish(outcome: Result<ExitCode, CliError>) -> ExitCode {
    match outcome {
        Ok(status) => status,
        Err(error) => {
            drop(writeln!(std::io::stderr(), "mnemon: {error}"));
            error.status()
        }
    }
}
