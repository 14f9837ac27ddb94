//! The simulator's command line.
//!
//! Linking `mad_turmoil` replaces the C library's clocks and random numbers in this program. Hash map orders
//! and tokio's choices then follow from the seed, and `Instant` follows simulated time. Code outside of a run
//! must use [`since_boot`] for real time.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "this is a command-line program")]

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Parser, Subcommand};
use mnemon_platform::since_boot;
use mnemon_simulator::scenario::Sweep;
use mnemon_simulator::{Fault, Mode, Operation, Report, Runner, Scenario, Summary, Workload, known};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tracing::Level;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Runs Mnemon clusters on a simulated network, disks and clocks.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Runs this many scenarios at the same time [default: the number of cores].
    #[arg(long, global = true)]
    jobs: Option<usize>,
    /// Adds the nodes' debug lines to timelines.
    #[arg(long, global = true)]
    verbose: bool,
    /// Lists failures without reducing the first one.
    #[arg(long, global = true)]
    no_reduce: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Runs consecutive seeds for a time.
    Search {
        /// The time in seconds.
        seconds: u64,
        /// The first seed [default: a random one].
        #[arg(long)]
        from: Option<u64>,
        /// Stops after this many runs, even if time remains.
        #[arg(long)]
        seeds: Option<usize>,
        /// Skips the seeds that have none of these workloads. With `servers`, each seed selects another scenario.
        #[arg(long, value_enum)]
        workload: Vec<Workload>,
    },
    /// Injects one kind of fault at every step of one kind of operation, on every node.
    Sweep {
        /// The operation [default: each in turn].
        #[arg(long, value_parser = PossibleValuesParser::new(Operation::KINDS))]
        operation: Option<String>,
        /// The fault [default: each in turn].
        #[arg(long, value_parser = PossibleValuesParser::new(Fault::KINDS))]
        fault: Option<String>,
        /// Runs each step only once, with a different node and fault each time.
        #[arg(long, conflicts_with = "fault")]
        rotate: bool,
        /// Selects the cluster, the tables and the parameters [default: a random seed].
        #[arg(long)]
        seed: Option<u64>,
    },
    /// Runs one scenario and prints its timeline.
    Replay {
        /// A seed, or a file with a scenario.
        scenario: String,
    },
    /// Prints the scenario of a seed as JSON, for editing.
    Print {
        /// The seed.
        seed: u64,
    },
    /// Shrinks a failing scenario, prints its timeline and saves it.
    Reduce {
        /// A seed, or a file with a scenario.
        scenario: String,
    },
    /// Runs the Redis and table commands of the conformance suite, and prints the timeline.
    Conformance,
    /// Runs the scenario on standard input in this process.
    #[command(hide = true)]
    Worker {
        /// The work of the clients.
        #[arg(value_enum)]
        mode: Mode,
    },
}

fn main() -> ExitCode {
    mnemon_allocator::keep_freed_memory();
    match execute(Arguments::parse()) {
        Ok(has_passed) => ExitCode::from(u8::from(!has_passed)),
        Err(cause) => {
            eprintln!("error: {cause}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether no run has failed.
fn execute(Arguments { command, jobs, verbose, no_reduce }: Arguments) -> Result<bool> {
    let jobs = jobs.unwrap_or_else(mnemon_platform::thread::parallelism).max(1);
    let runner = Runner { binary: std::env::current_exe()?, jobs, is_verbose: verbose };
    let fresh_seed = || RandomState::new().hash_one(()) >> 24;
    let mut summary = Summary::default();
    let mut finished = |scenario: Scenario, report: Report| {
        if let Some(violation) =
            report.violation.as_ref().filter(|_| known::explain(&scenario, &report).is_none())
        {
            println!("seed {} failed: {violation}", scenario.seed);
            // The runs of a sweep share one seed, so only the file can repeat one of them.
            let name = format!("failure-{}-{}.json", scenario.seed, summary.runs);
            if let Err(cause) = save(&runner, &scenario, &name) {
                eprintln!("cannot save {name}: {cause}");
            }
        }
        summary.add(scenario, report);
    };
    match command {
        Command::Search { seconds, from, seeds, workload } => {
            let is_wanted =
                |of: &Scenario| workload.is_empty() || workload.iter().any(|one| of.workloads.contains(one));
            let (from, until) =
                (from.unwrap_or_else(fresh_seed), since_boot().saturating_add(Duration::from_secs(seconds)));
            println!("running the seeds from {from} for {seconds} s on {jobs} cores");
            runner.run_all(
                (from..=u64::MAX)
                    .take_while(|_| since_boot() < until)
                    .map(if workload.contains(&Workload::Servers) {
                        Scenario::for_servers
                    } else {
                        Scenario::from_seed
                    })
                    .filter(is_wanted)
                    .take(seeds.unwrap_or(usize::MAX)),
                finished,
            );
        }
        Command::Sweep { operation, fault, rotate, seed } => {
            let seed = seed.unwrap_or_else(fresh_seed);
            for operation in selected(Operation::KINDS, operation.as_deref()) {
                if rotate {
                    println!("sweep --operation {operation} --rotate --seed {seed}");
                    runner.sweep_in_rotation(seed, operation, &mut finished);
                    continue;
                }
                for fault in selected(Fault::KINDS, fault.as_deref()) {
                    println!("sweep --operation {operation} --fault {fault} --seed {seed}");
                    runner.sweep(&Sweep::draw(seed, operation, fault), &mut finished);
                }
            }
        }
        Command::Replay { scenario } => {
            let scenario = load(&scenario)?;
            return Ok(show(&scenario, &runner.run(&scenario)));
        }
        Command::Print { seed } => {
            println!("{}", serde_json::to_string_pretty(&Scenario::from_seed(seed))?);
            return Ok(true);
        }
        Command::Reduce { scenario } => {
            let scenario = load(&scenario)?;
            let report = runner.run(&scenario);
            return reduce(&runner, scenario, report);
        }
        Command::Conformance => return Ok(show(&Scenario::for_conformance(), &runner.run_conformance())),
        Command::Worker { mode } => work(mode, if verbose { Level::DEBUG } else { Level::INFO })?,
    }
    let has_passed = summary.failures.is_empty();
    if let Some((scenario, report)) = summary.failures.first().filter(|_| !no_reduce) {
        reduce(&runner, scenario.clone(), report.clone())?;
    }
    println!("{summary}");
    Ok(has_passed)
}

fn selected<'k>(kinds: &[&'k str], only: Option<&'k str>) -> Vec<&'k str> {
    only.map_or_else(|| kinds.to_vec(), |kind| vec![kind])
}

fn work(mode: Mode, level: Level) -> Result<()> {
    let scenario: Scenario = serde_json::from_reader(std::io::stdin().lock())?;
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(scenario.seed));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    // A new thread, because this one may have drawn its hash keys already.
    let run = mnemon_platform::thread::spawn("simulation", move || -> () {
        mnemon_simulator::run(scenario, mode, level)
    })?;
    run.join().map_err(|_| "the run has panicked".into())
}

fn load(seed_or_file: &str) -> Result<Scenario> {
    if let Ok(seed) = seed_or_file.parse() {
        return Ok(Scenario::from_seed(seed));
    }
    Ok(Scenario::load(Path::new(seed_or_file))?)
}

/// Prints a run, and returns whether it has passed.
fn show(scenario: &Scenario, report: &Report) -> bool {
    println!("{}\n\n{scenario}", report.timeline.join("\n"));
    println!("situations: {:?}", Vec::from_iter(&report.situations));
    match (&report.violation, known::explain(scenario, report)) {
        (None, _) => println!("passed; digest {:016x}", report.digest),
        (Some(violation), None) => println!("failed: {violation}"),
        (Some(violation), Some(name)) => println!("known failure {name}: {violation}"),
    }
    report.violation.is_none()
}

/// Reduces a scenario if it has failed, and saves the result.
fn reduce(runner: &Runner, scenario: Scenario, report: Report) -> Result<bool> {
    if report.violation.is_none() {
        return Ok(show(&scenario, &report));
    }
    let name = format!("scenario-{}.json", scenario.seed);
    println!("reducing the scenario of seed {}", scenario.seed);
    let (scenario, report) = runner.reduce(scenario, report);
    show(&scenario, &report);
    save(runner, &scenario, &name)?;
    Ok(false)
}

/// Saves a scenario next to the binary, and prints how to replay it.
fn save(runner: &Runner, scenario: &Scenario, name: &str) -> Result<()> {
    let file: PathBuf = runner.binary.with_file_name(name);
    std::fs::write(&file, serde_json::to_string_pretty(scenario)? + "\n")?;
    println!("replay it with: just sim-replay {}", file.display());
    Ok(())
}
