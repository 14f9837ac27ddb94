//! `INFO`: the state of the server in the form that Redis's tools read.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::join_all;
use mnemon_channels::Kind;
use mnemon_platform::system;
use mnemon_table::schema::Storage;
use mnemon_table::{DATABASES, Table};

use crate::answer::Answer;
use crate::command::argument::is;
use crate::command::connection::REDIS_VERSION;
use crate::command::replication::{effective_durability, role};
use crate::executor::{Execution, Executor, Mode};
use crate::host::Host;
use crate::protocol::{Args, Reply};
use crate::users::User;

/// A section: its name, whether `INFO` shows it by default, and the function that writes it.
type Section = (&'static str, bool, fn(&Host, &mut Lines));

const SECTIONS: [Section; 14] = [
    ("Server", true, server),
    ("Clients", true, clients),
    ("Memory", true, memory),
    ("Persistence", true, persistence),
    ("Stats", true, stats),
    ("Replication", true, replication),
    ("CPU", true, cpu),
    ("Modules", true, |_, _| {}),
    ("Commandstats", false, commandstats),
    ("Errorstats", true, errorstats),
    ("Latencystats", false, latencystats),
    ("Cluster", true, cluster),
    ("Keyspace", true, keyspace),
    ("Tables", true, tables),
];

/// `INFO [section [section ...]]`
pub(super) fn info(executor: &mut Executor, args: Args<'_>) -> Answer {
    render(&executor.host, &executor.user, &requested_sections(args), executor.mode)
}

/// Like `info`, but first fetches the sizes of remote databases, for at most a second. Returns `None` if the reply
/// needs none.
pub(crate) fn with_remote_sizes(executor: &Executor, args: Args<'_>) -> Option<Execution> {
    let sections = requested_sections(args);
    if executor.mode != Mode::Standalone || !sections.iter().any(|(name, ..)| *name == "Keyspace") {
        return None;
    }
    let (host, user) = (executor.host.clone(), executor.user.clone());
    let remote: Vec<_> = (0..DATABASES).filter_map(|number| remote_database(&host, number)).collect();
    if remote.is_empty() {
        return None;
    }
    Some(Execution::Later(Box::pin(async move {
        let refreshes: Vec<_> = remote.iter().map(|table| table.refresh_info()).collect();
        join_all(refreshes).await;
        render(&host, &user, &sections, Mode::Standalone)
    })))
}

/// The handle of an unpartitioned database that has no replica on this node.
fn remote_database(host: &Host, number: usize) -> Option<Arc<Table>> {
    let name = format!("db{number}");
    host.catalog.directory().remote_group(&name)?;
    host.catalog.get(&name).ok().filter(|table| table.partitions().is_none())
}

fn requested_sections(args: Args<'_>) -> Vec<Section> {
    let wanted = args.skip(1);
    let asked = |words: &[&str]| wanted.iter().any(|arg| words.iter().any(|word| is(word, arg)));
    let usual = wanted.is_empty() || asked(&["default"]);
    let all = asked(&["all", "everything"]);
    SECTIONS.into_iter().filter(|&(name, unasked, _)| all || usual && unasked || asked(&[name])).collect()
}

fn render(host: &Host, user: &User, sections: &[Section], mode: Mode) -> Answer {
    let mut text = Lines(String::with_capacity(2048), mode, user.clone());
    for (name, _, write) in sections {
        if !text.0.is_empty() {
            text.0.push_str("\r\n");
        }
        text.0.push_str("# ");
        text.0.push_str(name);
        text.0.push_str("\r\n");
        write(host, &mut text);
    }
    Reply::text(text.0).into()
}

/// The text so far, the mode of the client's port, and its user.
struct Lines(String, Mode, User);

impl Lines {
    fn put(&mut self, name: &str, value: impl std::fmt::Display) {
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{name}:{value}\r\n");
    }
}

fn server(host: &Host, lines: &mut Lines) {
    let uptime_s = host.monotonic_ms().saturating_sub(host.started_ms) / 1000;
    lines.put("redis_version", REDIS_VERSION);
    lines.put("mnemon_version", env!("CARGO_PKG_VERSION"));
    lines.put("redis_mode", lines.1.name());
    lines.put("os", format_args!("{} {}", std::env::consts::OS, std::env::consts::ARCH));
    lines.put("arch_bits", usize::BITS);
    lines.put("process_id", std::process::id());
    lines.put("process_supervised", "no");
    lines.put("run_id", &host.run_id);
    lines.put("tcp_port", host.addr.port());
    lines.put("server_time_usec", host.now_us());
    lines.put("uptime_in_seconds", uptime_s);
    lines.put("uptime_in_days", uptime_s / 86_400);
    lines.put("hz", 10);
    lines.put("configured_hz", 10);
    lines.put("config_file", "");
    lines.put("io_threads_active", host.threads);
}

fn clients(host: &Host, lines: &mut Lines) {
    let (mut blocked, mut subscribers, mut input, mut output) = (0, 0, 0, 0);
    for client in host.client_registry.iter() {
        blocked += usize::from(client.blocked.load(Relaxed));
        subscribers += usize::from(client.subscribed.any());
        input = client.unread.load(Relaxed).max(input);
        output = client.waiting_bytes().max(output);
    }
    lines.put("connected_clients", host.client_registry.len());
    lines.put("cluster_connections", 0);
    lines.put("maxclients", host.bounds().max_clients);
    lines.put("client_recent_max_input_buffer", input);
    lines.put("client_recent_max_output_buffer", output);
    lines.put("blocked_clients", blocked);
    lines.put("tracking_clients", host.tracker.clients());
    lines.put("clients_in_timeout_table", 0);
    lines.put("pubsub_clients", subscribers);
}

fn memory(host: &Host, lines: &mut Lines) {
    let used = host.dataset_bytes();
    let max = host.bounds().max_memory;
    lines.put("used_memory", used);
    lines.put("used_memory_human", human(used));
    lines.put("used_memory_peak", host.peak_bytes());
    lines.put("used_memory_peak_human", human(host.peak_bytes()));
    if let Some(resident) = system::resident_bytes() {
        lines.put("used_memory_rss", resident);
        lines.put("used_memory_rss_human", human(resident));
        // Count the startup memory as used, because on a small node most of the memory is the program itself.
        let ratio = resident as f64 / (used + host.startup_bytes).max(1) as f64;
        lines.put("mem_fragmentation_ratio", format_args!("{ratio:.2}"));
    }
    if let Some(total) = system::machine_memory().map(|memory| memory.limit) {
        lines.put("total_system_memory", total);
        lines.put("total_system_memory_human", human(total));
    }
    lines.put("used_memory_startup", host.startup_bytes);
    lines.put("used_memory_dataset", used);
    lines.put("mem_clients_normal", host.client_memory.held());
    lines.put("maxmemory", max);
    lines.put("maxmemory_human", human(max));
    lines.put("maxmemory_policy", host.bounds().eviction_policy);
}

fn persistence(host: &Host, lines: &mut Lines) {
    // Clients check this to see whether the server is ready.
    lines.put("loading", u8::from(host.catalog.is_loading()));
    lines.put("damaged_tables", host.catalog.damaged().len());
    for name in ["async_loading", "rdb_changes_since_last_save", "rdb_bgsave_in_progress"] {
        lines.put(name, 0);
    }
    lines.put("aof_enabled", u8::from(host.catalog.has_place_for(Storage::Disc)));
    // Every commit reaches the log within a second, so the state of the log is reported as Redis's save
    // status.
    let status = if host.catalog.is_log_well() { "ok" } else { "err" };
    lines.put("rdb_last_save_time", host.saved_ms() / 1000);
    lines.put("rdb_last_bgsave_status", status);
    lines.put("aof_last_write_status", status);
}

fn stats(host: &Host, lines: &mut Lines) {
    let totals = host.stats.totals();
    lines.put("total_connections_received", totals.accepted);
    lines.put("total_commands_processed", totals.commands);
    let rates = host.stats.rates(host.monotonic_ms());
    let kilobytes = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
    lines.put("instantaneous_ops_per_sec", rates.commands);
    lines.put("total_net_input_bytes", totals.bytes_in);
    lines.put("total_net_output_bytes", totals.bytes_out);
    lines.put("instantaneous_input_kbps", kilobytes(rates.bytes_in));
    lines.put("instantaneous_output_kbps", kilobytes(rates.bytes_out));
    lines.put("rejected_connections", totals.rejected);
    let (expired, evicted) = host.catalog.removed_rows();
    lines.put("expired_keys", expired);
    lines.put("evicted_keys", evicted);
    lines.put("evicted_clients", totals.evicted);
    lines.put("keyspace_hits", totals.hits);
    lines.put("keyspace_misses", totals.misses);
    let errors = host.stats.commands().iter().map(|command| command.failed + command.rejected).sum::<u64>();
    lines.put("total_error_replies", errors);
    lines.put("pubsub_channels", host.broker.count(Kind::Channel));
    lines.put("pubsub_patterns", host.broker.count(Kind::Pattern));
    lines.put("pubsubshard_channels", host.broker.count(Kind::Shard));
    lines.put("client_query_buffer_limit_disconnections", totals.bad_requests);
    lines.put("client_output_buffer_limit_disconnections", totals.overflowed);
    lines.put("client_write_timeout_disconnections", totals.stalled);
    lines.put("client_idle_disconnections", totals.idle);
    lines.put("commands_refused_out_of_memory", totals.out_of_memory);
    lines.put("slowlog_entries", host.slowlog.len());
}

fn commandstats(host: &Host, lines: &mut Lines) {
    for command in host.stats.commands() {
        let us = command.time_ns / 1_000;
        let per_call =
            if command.calls == 0 { 0.0 } else { command.time_ns as f64 / 1e3 / command.calls as f64 };
        let facts = format_args!(
            "calls={},usec={us},usec_per_call={per_call:.2},rejected_calls={},failed_calls={}",
            command.calls, command.rejected, command.failed
        );
        lines.put(&format!("cmdstat_{}", command.name), facts);
    }
}

fn errorstats(host: &Host, lines: &mut Lines) {
    for (word, count) in host.stats.errors.all() {
        lines.put(&format!("errorstat_{word}"), format_args!("count={count}"));
    }
}

fn latencystats(host: &Host, lines: &mut Lines) {
    for (command, percentiles_ns) in host.stats.percentiles_ns() {
        let [p50, p99, p999] = percentiles_ns.map(|ns| ns as f64 / 1e3);
        let name = format!("latency_percentiles_usec_{command}");
        lines.put(&name, format_args!("p50={p50:.3},p99={p99:.3},p99.9={p999:.3}"));
    }
}

fn cluster(_: &Host, lines: &mut Lines) {
    lines.put("cluster_enabled", u8::from(lines.1 == Mode::Cluster));
}

fn replication(host: &Host, lines: &mut Lines) {
    // Clients send writes only to a master, and every node accepts them. Only Sentinel clients need replicas.
    let master = host.replica_of(lines.1);
    lines.put("role", if master.is_some() { "slave" } else { "master" });
    if let Some((host, port)) = master {
        lines.put("master_host", host);
        lines.put("master_port", port);
        lines.put("master_link_status", "up");
        lines.put("master_sync_in_progress", 0);
        lines.put("slave_read_only", 0);
    }
    lines.put("connected_slaves", 0);
    lines.put("master_failover_state", "no-failover");
    // Tools use the replication ID to distinguish servers. It changes on each start, because there is no
    // shared replication history.
    lines.put("master_replid", &host.run_id);
    lines.put("master_repl_offset", 0);
    lines.put("second_repl_offset", -1);
    lines.put("repl_backlog_active", 0);
    let catalog = &host.catalog;
    for (number, table) in
        (0..DATABASES).filter_map(|number| Some((number, catalog.get(&format!("db{number}")).ok()?)))
    {
        let (role, durability) = (role(catalog, &table), effective_durability(&table));
        if number > 0 && role == "local" {
            continue;
        }
        let leader = catalog
            .groups()
            .holders(&table)
            .filter(|_| !table.is_remote())
            .and_then(|holders| holders.leader);
        let leader = leader.map(|leader| format!(",leader={leader}")).unwrap_or_default();
        let durability = durability.as_deref().unwrap_or("none").replace(':', "-");
        lines.put(
            &format!("replication_db{number}"),
            format_args!("role={role},durability={durability}{leader}"),
        );
    }
}

fn cpu(_: &Host, lines: &mut Lines) {
    if let Some(system::CpuTime { user_seconds, system_seconds }) = system::cpu_time() {
        lines.put("used_cpu_sys", format_args!("{system_seconds:.6}"));
        lines.put("used_cpu_user", format_args!("{user_seconds:.6}"));
    }
}

fn keyspace(host: &Host, lines: &mut Lines) {
    for (number, table) in host.catalog.databases() {
        let info = match remote_database(host, number) {
            // Redis Cluster clients add up the counts of all nodes.
            Some(remote) if lines.1 != Mode::Cluster => remote.recent_info(),
            _ if host.catalog.directory().remote_group(&table.name()).is_some() => continue,
            _ => table.recent_info(),
        };
        if info.size > 0 && lines.2.may_read(format!("db{number}").as_bytes()) {
            let facts = format_args!("keys={},expires={},avg_ttl=0", info.size, info.expiring);
            lines.put(&format!("db{number}"), facts);
        }
    }
    // For a partitioned database, report only this node's keys, as a Redis Cluster node does.
    for (number, of) in &host.catalog.directory().all_partitioned() {
        let here = of.names().iter().filter_map(|name| host.catalog.directory().partition_here(name));
        let (keys, expiring) = here
            .filter_map(|table| Some(table.here()?.info()))
            .fold((0, 0), |(keys, expiring), info| (keys + info.size, expiring + info.expiring));
        if keys > 0 && lines.2.may_read(format!("db{number}").as_bytes()) {
            lines.put(&format!("db{number}"), format_args!("keys={keys},expires={expiring},avg_ttl=0"));
        }
    }
}

/// Writes one line per table. The table name is a value, not a field name: clients look for fields such as
/// `loading` and `role` in every section, and would mistake a table of that name for the field.
fn tables(host: &Host, lines: &mut Lines) {
    let user_tables = host.catalog.directory().user_tables();
    let user = lines.2.clone();
    let shown =
        user_tables.iter().filter(|table| !table.is_database() && user.may_read(table.name().as_bytes()));
    for (number, table) in shown.enumerate() {
        let info = table.recent_info();
        // A schema allows only letters, digits and `_ . : -` in the name, so it needs no escape.
        let facts = format_args!(
            "name={},records={},bytes={},expires={},subscribers={}",
            table.name(),
            info.size,
            info.memory_bytes,
            info.expiring,
            info.subscribers
        );
        lines.put(&format!("table{number}"), facts);
    }
}

/// Formats a byte count in Redis's human-readable form.
fn human(bytes: u64) -> String {
    let units = [(1_u64 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")];
    match units.into_iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) => format!("{:.2}{name}", bytes as f64 / unit as f64),
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_printed_as_redis_prints_them() {
        for (bytes, text) in [(0, "0B"), (1023, "1023B"), (1214600, "1.16M"), (25_276_502_016, "23.54G")] {
            assert_eq!(human(bytes), text);
        }
    }
}
