//! `mnemon lab`: a local test cluster whose nodes can be killed, stopped and cut off from each other under load.

mod console;
mod load;
mod machine;
mod script;

use std::io::{self, BufRead, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use mnemon_http::api::Node;
use parking_lot::Mutex;
use rustyline::error::ReadlineError;
use tokio::time::Instant;

use self::console::{ConsoleState, NodeView};
use self::load::{fill, watch};
use self::machine::{Machine, NodeAddress, PARTITIONED, State};
use crate::error::CliError;
use crate::output::{print, table};
use crate::shell::as_text;
use crate::signals::Signals;

const HELP: &str = "\
stat                lists the nodes and their key counts
fill N COUNT        writes COUNT new keys through node N
watch [SECONDS]     writes through all nodes and shows the results every second
settle              waits until all running nodes have the same keys
kill N...           kills nodes immediately, like kill -9
stop N...           stops nodes gracefully
freeze N...         suspends nodes; thaw resumes them
start N...          restarts nodes
add                 starts one more node
partition COPIES    switches to a partitioned database in RAM, with COPIES replicas per partition
cut N... | N...     cuts the network between two groups of nodes
heal                restores the network
on N COMMAND        sends a Redis or Mnemon command to node N
quit                stops all nodes and removes their data
";

/// How long to wait for nodes.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The options of `lab`.
#[derive(Debug, Args)]
pub(crate) struct Lab {
    /// Number of nodes.
    #[arg(value_name = "NODES", default_value = "3", value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,

    /// Runs the commands in a file, one per line, and stops if one cannot be run; - reads them from stdin.
    #[arg(long, value_name = "FILE")]
    script: Option<PathBuf>,

    /// Also stops a script, with status 1, if a node replies to `on` with an error.
    #[arg(long)]
    strict: bool,

    /// Opens the web console, which can also kill, freeze and cut off nodes; optionally on the given port.
    #[arg(long, value_name = "PORT", num_args = 0..=1, require_equals = true, default_missing_value = "0")]
    console: Option<u16>,
}

/// Starts the nodes, runs commands until the input ends, and stops the nodes.
///
/// # Errors
/// `Io`; `Refused` if a node does not start or a script command fails.
pub(crate) fn run(lab: &Lab) -> Result<ExitCode, CliError> {
    let place = std::env::temp_dir().join(format!("mnemon-lab-{}", std::process::id()));
    let mut cluster = Cluster {
        machines: Vec::new(),
        keys: 0,
        copies: None,
        place,
        is_strict: lab.strict,
        board: Arc::default(),
    };
    kill_on_signal(cluster.board.clone(), cluster.place.clone())
        .map_err(CliError::io("install the signal handlers"))?;
    for _ in 0..lab.nodes {
        cluster.add()?;
        cluster.publish_state();
    }
    cluster.replicate_databases()?;
    cluster.publish_state();
    print(&cluster.stat());
    let cluster = Arc::new(Mutex::new(cluster));
    if let Some(port) = lab.console {
        let url = format!("http://{}/", console::serve(port, &cluster)?);
        print(&format!("console  {url}\n"));
        console::open(&url);
    }
    let ended = command(lab, &cluster);
    // A console request may still hold a reference to the cluster, so stop the nodes explicitly.
    cluster.lock().end();
    ended.map(|()| ExitCode::SUCCESS)
}

/// Makes SIGTERM and Ctrl-C kill the nodes along with the lab, even in the middle of a command.
fn kill_on_signal(board: Arc<Mutex<ConsoleState>>, place: PathBuf) -> io::Result<()> {
    Signals::spawn_handler(async move |mut signals| {
        let (_, status) = signals.next().await;
        let pids: Vec<String> =
            board.lock().nodes.iter().filter_map(|node| Some(node.pid?.to_string())).collect();
        // Ignore failures, because some nodes may have exited already.
        drop(std::process::Command::new("kill").arg("-KILL").args(pids).output());
        drop(std::fs::remove_dir_all(place));
        std::process::exit(status)
    })
}

/// Runs commands until the input ends.
fn command(lab: &Lab, cluster: &Mutex<Cluster>) -> Result<(), CliError> {
    match &lab.script {
        Some(file) if file.as_os_str() != "-" => {
            let text = std::fs::read(file).and_then(|bytes| mnemon_platform::text::decode(&bytes));
            let text = text.map_err(|cause| {
                CliError::Usage(format!("cannot read --script {}: {cause}", file.display()))
            })?;
            run_script(cluster, &mut text.as_bytes())
        }
        None if io::stdin().is_terminal() => run_interactive(cluster),
        _ => run_script(cluster, &mut io::stdin().lock()),
    }
}

/// The nodes of a lab.
struct Cluster {
    machines: Vec<Machine>,
    /// The number of keys written so far.
    keys: u64,
    /// Replicas per partition, once the database is partitioned.
    copies: Option<u64>,
    place: PathBuf,
    /// Whether an error reply makes `on` fail.
    is_strict: bool,
    /// The state shown in the console.
    board: Arc<Mutex<ConsoleState>>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.end();
    }
}

fn refuse<T>(cause: impl Into<String>) -> Result<T, CliError> {
    Err(CliError::Refused(cause.into()))
}

fn run_script(cluster: &Mutex<Cluster>, input: &mut dyn BufRead) -> Result<(), CliError> {
    // A script file has already been read into memory, so only stdin can fail here.
    while let Some(text) = script::next_lines(input).map_err(CliError::io("read commands from stdin"))? {
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            print(&format!("> {line}\n"));
            if !run_line(cluster, line)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn run_interactive(cluster: &Mutex<Cluster>) -> Result<(), CliError> {
    let failed = |cause: ReadlineError| CliError::Terminal(cause.to_string());
    let mut editor = rustyline::DefaultEditor::new().map_err(failed)?;
    print("type help to list the commands, or quit to exit\n");
    loop {
        let line = match editor.readline("lab> ") {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(cause) => return Err(failed(cause)),
        };
        if line.trim().is_empty() {
            continue;
        }
        // A failure only leaves the line out of the history.
        let _ = editor.add_history_entry(&line);
        match run_line(cluster, line.trim()) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(cause) => print(&format!("{cause}\n")),
        }
    }
}

/// Runs a user's command and returns `false` if the lab should exit. During `watch`, the console can still
/// kill and start nodes.
fn run_line(cluster: &Mutex<Cluster>, line: &str) -> Result<bool, CliError> {
    match line.split_once(char::is_whitespace).unwrap_or((line, "")) {
        ("watch", seconds) => {
            let seconds = if seconds.is_empty() { 10 } else { number(seconds)? };
            let listeners: Vec<NodeAddress> =
                cluster.lock().machines.iter().filter_map(Machine::listen_address).collect();
            watch(&listeners, seconds)?;
            Ok(true)
        }
        _ => cluster.lock().run(line),
    }
}

impl Cluster {
    /// Kills all nodes and removes their data.
    fn end(&mut self) {
        self.machines.clear();
        // Ignore a failure: the files are in the system's temporary directory anyway.
        drop(std::fs::remove_dir_all(&self.place));
    }

    /// Publishes the state of the nodes to the console.
    fn publish_state(&mut self) {
        self.machines.iter_mut().for_each(Machine::reap);
        let seen = |machine: &Machine| NodeView {
            name: format!("n{}", machine.number),
            state: machine.state,
            cut_off: machine.cut_off.clone(),
            http: machine.http_address(),
            pid: machine.pid(),
        };
        self.board.lock().nodes = self.machines.iter().map(seen).collect();
    }

    /// Runs a command and updates the console. Returns `false` if the lab should exit.
    fn run(&mut self, line: &str) -> Result<bool, CliError> {
        self.publish_state();
        line.clone_into(&mut self.board.lock().busy);
        let ran = self.execute(line);
        self.publish_state();
        self.board.lock().busy.clear();
        ran
    }

    fn execute(&mut self, line: &str) -> Result<bool, CliError> {
        let (name, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        match name {
            "help" => print(HELP),
            "stat" => print(&self.stat()),
            "quit" | "exit" => return Ok(false),
            "kill" => self.each(rest, Machine::kill)?,
            "stop" => self.each(rest, Machine::stop)?,
            "freeze" => self.each(rest, Machine::freeze)?,
            "thaw" => self.each(rest, Machine::thaw)?,
            "start" => self.numbers(rest)?.into_iter().try_for_each(|number| self.start(number))?,
            "add" => self.add()?,
            "partition" => self.partition(number(rest)?)?,
            "cut" => self.cut(rest)?,
            "heal" => self.heal()?,
            "fill" => self.fill(rest)?,
            "settle" => self.settle()?,
            "on" => {
                let (of, words) = rest.split_once(char::is_whitespace).unwrap_or((rest, "PING"));
                let reply = self.machine(of)?.reply_to(&script::words(words)?)?;
                let text = as_text(&reply);
                if self.is_strict && reply.is_error() {
                    return refuse(format!("`{line}` failed: {}", text.trim()));
                }
                print(&text);
            }
            other => return refuse(format!("unknown command {other:?}; type help to list the commands")),
        }
        Ok(true)
    }

    /// The nodes of a list like `1 3` or `1,3`.
    fn numbers(&self, list: &str) -> Result<Vec<usize>, CliError> {
        let words = list.split([',', ' ']).filter(|word| !word.is_empty());
        let numbers: Vec<usize> = words
            .map(|word| Ok(usize::try_from(number(word.strip_prefix('n').unwrap_or(word))?).unwrap_or(0)))
            .collect::<Result<_, CliError>>()?;
        match numbers.iter().find(|number| !(1..=self.machines.len()).contains(number)) {
            Some(unknown) => {
                refuse(format!("there is no node {unknown}; the nodes are 1 to {}", self.machines.len()))
            }
            None if numbers.is_empty() => refuse("specify a node by its number"),
            None => Ok(numbers),
        }
    }

    fn machine(&mut self, list: &str) -> Result<&mut Machine, CliError> {
        let first = self.numbers(list)?.first().copied().unwrap_or(1);
        self.machines.get_mut(first - 1).map_or_else(|| refuse("there is no such node"), Ok)
    }

    fn each(&mut self, list: &str, act: fn(&mut Machine) -> Result<(), CliError>) -> Result<(), CliError> {
        for number in self.numbers(list)? {
            act(&mut self.machines[number - 1])?;
        }
        Ok(())
    }

    /// Starts one more node.
    fn add(&mut self) -> Result<(), CliError> {
        let number = self.machines.len() + 1;
        let mut machine = Machine::new(number, &self.place)?;
        machine.is_partitioned = self.copies.is_some();
        self.machines.push(machine);
        self.start(number)
    }

    /// Replicates every database on all nodes, except the one that `partition` uses.
    fn replicate_databases(&mut self) -> Result<(), CliError> {
        for database in (0..16).map(|number| format!("db{number}")).filter(|name| name != PARTITIONED) {
            let said = self.machines[0].ask(&["T.PLACE", &database, "COPIES", "all"])?;
            if said.trim() != "OK" {
                return refuse(said);
            }
        }
        Ok(())
    }

    /// Switches the lab's reads and writes to a partitioned database with `copies` replicas per partition.
    fn partition(&mut self, copies: u64) -> Result<(), CliError> {
        if self.copies.is_some() {
            return refuse(
                "the keys are already partitioned; start a new lab to change the number of copies",
            );
        }
        let running = self.machines.iter().find(|machine| machine.state == State::Running);
        let copies_text = copies.to_string();
        let place = ["T.PLACE", PARTITIONED, "PARTITIONS", "64", "COPIES", &copies_text, "STORAGE", "ram"];
        let said = running.map_or_else(|| refuse("no node is running"), |machine| machine.ask(&place))?;
        if said.trim() != "OK" {
            return refuse(said);
        }
        (self.copies, self.keys) = (Some(copies), 0);
        self.machines.iter_mut().for_each(|machine| machine.is_partitioned = true);
        Ok(())
    }

    /// Starts a node. A new node joins through the first other node that is running.
    fn start(&mut self, number: usize) -> Result<(), CliError> {
        let others = self.machines.iter().filter(|machine| machine.number != number);
        let join: Vec<String> = others.map(|machine| machine.cluster.address().to_string()).collect();
        let machine = &mut self.machines[number - 1];
        machine.start(&join)?;
        // A node cannot become ready without a quorum, so wait only if a majority of the nodes is running.
        let running = self.machines.iter().filter(|machine| machine.state == State::Running).count();
        let machine = &self.machines[number - 1];
        if running * 2 > self.machines.len() {
            wait_until(&format!("n{number} to be ready"), || machine.is_ready())?;
        }
        Ok(())
    }

    /// Simulates a network split between two groups of nodes.
    fn cut(&mut self, groups: &str) -> Result<(), CliError> {
        let Some((one, other)) = groups.split_once('|') else {
            return refuse("specify two groups of nodes, for example: cut 1 | 2,3");
        };
        let (one, other) = (self.numbers(one)?, self.numbers(other)?);
        for (here, there) in [(&one, &other), (&other, &one)] {
            for number in here {
                let machine = &mut self.machines[number - 1];
                machine.cut_off.extend(there.iter().map(|other| format!("n{other}")));
                machine.cut_off.sort();
                machine.cut_off.dedup();
                machine.send_cut_list()?;
            }
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<(), CliError> {
        for machine in &mut self.machines {
            machine.cut_off.clear();
            machine.send_cut_list()?;
        }
        Ok(())
    }

    fn fill(&mut self, words: &str) -> Result<(), CliError> {
        let (of, count) = words.split_once(char::is_whitespace).unwrap_or((words, "1000"));
        let count = number(count.trim())?;
        // The partitioned database acts as a cache and is refilled with the same keys.
        let first = if self.copies.is_some() { 0 } else { self.keys };
        self.keys = first + count;
        let summary = fill(self.machine(of)?, first, count)?;
        print(&summary);
        Ok(())
    }

    /// Waits until all running nodes have the same number of keys.
    fn settle(&self) -> Result<(), CliError> {
        let began = Instant::now();
        if let Some(copies) = self.copies {
            return self.settle_partitions(copies, began);
        }
        let counts = || -> Vec<Option<i64>> {
            let running = self.machines.iter().filter(|machine| machine.state == State::Running);
            running.map(|machine| machine.keys().ok()).collect()
        };
        let mut last = Vec::new();
        wait_until("all nodes to have the same keys", || {
            last = counts();
            last.iter().all(|count| count.is_some() && *count == last[0])
        })?;
        let keys = last.first().copied().flatten().unwrap_or(0);
        print(&format!("all have {keys} keys, after {:.1} s\n", began.elapsed().as_secs_f64()));
        Ok(())
    }

    /// Waits until every partition has all its replicas and they are spread evenly across the nodes.
    fn settle_partitions(&self, copies: u64, began: Instant) -> Result<(), CliError> {
        wait_until("the partitions to be balanced", || {
            let running = self.machines.iter().filter(|machine| machine.state == State::Running);
            let counts: Vec<u64> = running.filter_map(|machine| machine.partitions().ok()).collect();
            let (least, most) = (counts.iter().min(), counts.iter().max());
            let wanted = copies.min(counts.len() as u64) * 64;
            counts.iter().sum::<u64>() == wanted
                && most.zip(least).is_some_and(|(most, least)| most - least <= 1)
        })?;
        print(&format!("the partitions are balanced, after {:.1} s\n", began.elapsed().as_secs_f64()));
        Ok(())
    }

    fn stat(&self) -> String {
        // A node that is cut off sees no leader, so prefer a view that has one.
        let all = self.machines.iter().filter_map(|machine| machine.nodes().ok());
        let seen: Vec<Node> =
            all.max_by_key(|nodes| nodes.iter().any(|node| node.role == "leader")).unwrap_or_default();
        let rows = self.machines.iter().map(|machine| {
            let name = format!("n{}", machine.number);
            let role = seen.iter().find(|node| node.name == name).map_or("-", |node| node.role.as_str());
            let keys = machine.keys().map_or_else(|_| "-".to_owned(), |keys| keys.to_string());
            let cut_off =
                if machine.cut_off.is_empty() { "-".to_owned() } else { machine.cut_off.join(", ") };
            let connect = format!("redis-cli -p {}", machine.resp.address().port());
            vec![name, machine.state.to_string(), role.to_owned(), keys, cut_off, connect]
        });
        let mut shown = table(&["node", "state", "role", "keys", "cut off from", "connect"], rows);
        if self.copies.is_some() {
            let counted = self.machines.iter().find_map(Machine::size);
            shown.push_str(&match counted {
                Some(keys) => format!("{keys} keys in total\n"),
                None => "some partitions cannot be reached\n".to_owned(),
            });
        }
        shown
    }
}

fn number(word: &str) -> Result<u64, CliError> {
    word.parse().map_err(|_| CliError::Refused(format!("{word:?} is not a number")))
}

/// Polls until the condition holds.
fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) -> Result<(), CliError> {
    let began = Instant::now();
    while !is_so() {
        if began.elapsed() > WAIT_TIMEOUT {
            return refuse(format!("timed out after {} s waiting for {what}", WAIT_TIMEOUT.as_secs()));
        }
        std::thread::park_timeout(POLL_INTERVAL);
    }
    Ok(())
}
