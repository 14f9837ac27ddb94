//! Imports a running Mnesia: its tables are copied and followed while programs write to them.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use crate::backup::{done, refused, start};
use crate::beam::{ChildGuard, Epmd, NO_BUSY_WAIT, has_program};
use crate::data::place;
use crate::process::{DEADLINE, Running, binary, finished, wait_until};

const TABLES: [&str; 6] = ["users", "ranks", "visits", "prices", "orders", "marks"];

/// An Erlang expression whose value exceeds the nesting limit.
const TOO_DEEP: &str = "lists:foldl(fun(_, Inner) -> {Inner} end, x, lists:seq(1, 200))";

/// A private EPMD for the test, and the cookie of its nodes.
struct Erlang {
    port: u16,
    place: PathBuf,
    _epmd: Epmd,
}

impl Erlang {
    /// `None` where Erlang is absent, unless it is required.
    fn start(name: &str) -> Option<Self> {
        let (epmd, place) = (has_program("escript").then(Epmd::start)?, place(name));
        std::fs::create_dir_all(&place).expect("the tests' directory can be written");
        let erlang = Self { port: epmd.address.port(), place, _epmd: epmd };
        erlang.write_cookie("cookie", "secret");
        // Otherwise nodes that start together race to create this file, and one may read it half written.
        erlang.write_cookie(".erlang.cookie", "secret");
        Some(erlang)
    }

    fn write_cookie(&self, name: &str, cookie: &str) {
        use std::os::unix::fs::PermissionsExt;
        let file = self.place.join(name);
        std::fs::write(&file, cookie).expect("it can be written");
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).expect("it is ours");
    }

    fn node(&self, name: &str) -> Node {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/mnesia_node.escript");
        let mut command = Command::new("escript");
        command.arg(script).args([&format!("{name}@127.0.0.1"), "secret"]).arg(self.place.join(name));
        command
            .env("ERL_EPMD_PORT", self.port.to_string())
            .env("HOME", &self.place)
            .env("ERL_FLAGS", NO_BUSY_WAIT);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("escript runs");
        let (input, output) = process.stdin.take().zip(process.stdout.take()).expect("both are piped");
        let (lines, printed) = channel();
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| lines.send(line))
        });
        Node { input, printed, process: ChildGuard(process) }
    }

    fn import(&self, node: &str, words: &[&str]) -> Vec<String> {
        let cookie = self.place.join("cookie");
        let from = ["ctl", "import", "--mnesia-node", node, "--cookie-file", cookie.to_str().expect("UTF-8")];
        let port = self.port.to_string();
        from.iter().chain(&["--epmd-port", &port]).chain(words).map(|word| (*word).to_owned()).collect()
    }
}

/// An Erlang node that evaluates expressions.
struct Node {
    input: ChildStdin,
    printed: Receiver<String>,
    process: ChildGuard,
}

impl Node {
    #[track_caller]
    fn evaluate(&mut self, expression: &str) -> String {
        writeln!(self.input, "{expression}.").expect("it reads");
        let printed = self.printed.recv_timeout(DEADLINE);
        printed.unwrap_or_else(|cause| panic!("{expression}: {cause}"))
    }

    #[track_caller]
    fn does(&mut self, expression: &str) {
        assert_eq!(self.evaluate(expression), "ok", "{expression}");
    }
}

fn words(words: &[String]) -> Vec<&str> {
    words.iter().map(String::as_str).collect()
}

/// The records of a Mnemon table, in the form in which the script prints Mnesia's.
fn rows(node: &Running, table: &str) -> String {
    let text = done(node, &["ctl", "export", table, "-"]);
    let number = |text: &str| text.parse::<i64>().expect("a number");
    let mut rows: Vec<(i64, i64)> = text
        .lines()
        .map(|line| {
            let line = line.strip_prefix("{\"id\":").and_then(|line| line.strip_suffix('}'));
            let (id, value) = line.and_then(|line| line.split_once(",\"value\":")).expect("two attributes");
            (number(id), number(value))
        })
        .collect();
    rows.sort_unstable();
    let rows: Vec<String> = rows.iter().map(|(id, value)| format!("{{{id},{value}}}")).collect();
    format!("[{}]", rows.join(","))
}

#[track_caller]
fn check_equal(theirs: &mut Node, ours: &Running) {
    for table in TABLES {
        let (there, here) = (theirs.evaluate(&format!("rows({table})")), rows(ours, table));
        if there != here {
            let differs = there.split("},").zip(here.split("},")).find(|(there, here)| there != here);
            panic!("{table}: {} bytes there, {} here; {differs:?}", there.len(), here.len());
        }
        assert!(here.len() > 2, "{table} has records");
    }
}

/// Checks that the import's final report shows equal counts for every table.
#[track_caller]
fn check_counts(printed: &str) {
    let (_, counts) = printed.rsplit_once("IMPORTED RECORDS").expect("the counts are printed");
    for table in TABLES {
        let line = counts.lines().find(|line| line.split_whitespace().next() == Some(table));
        let numbers: Vec<&str> = line.expect("each table has a line").split_whitespace().skip(1).collect();
        assert!(numbers.len() == 2 && numbers[0] == numbers[1] && numbers[0] != "0", "{printed}");
    }
}

fn client_of(node: &Running) -> redis::Connection {
    let client = redis::Client::open(format!("redis://{}", node.address())).expect("the URL is one");
    client.get_connection().expect("it listens")
}

/// Whether the table `marks` exists and has this record.
fn has_mark(client: &mut redis::Connection, id: i64) -> bool {
    let found = redis::cmd("T.READ").arg("marks").arg(id).query::<Vec<String>>(client);
    found.is_ok_and(|found| !found.is_empty())
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_running_mnesia_is_copied_and_followed_while_it_is_written_to() {
    let Some(erlang) = Erlang::start("mnesia-node") else { return };
    let mut theirs = erlang.node("shop");
    theirs.does("fill()");
    let ours = start(&erlang.place.join("data"));
    let mut client = client_of(&ours);
    theirs.does("write()");

    let connect = ["--skip-unsupported", "--connect", &ours.http()];
    let follower = Running::spawn(binary().args(erlang.import("shop@127.0.0.1", &connect)));
    wait_until(|| has_mark(&mut client, 0));
    // The initial copy is done, so this write arrives as a change.
    theirs.does("mnesia:dirty_write({marks, 1, 1})");
    wait_until(|| has_mark(&mut client, 1));
    theirs.does("stop()");
    theirs.does("element(2, mnesia:clear_table(prices))");
    theirs.does("mnesia:dirty_write({prices, 1, 2})");
    theirs.does("mnesia:dirty_write({marks, 2, 2})");
    wait_until(|| has_mark(&mut client, 2));
    follower.signal("INT");
    let (status, log) = follower.end();
    assert!(status.success(), "{log}");
    assert!(log.contains("in step with shop@127.0.0.1"), "{log}");
    check_equal(&mut theirs, &ours);

    // Existing tables are replaced only with `--replace`, and are then complete.
    let once = erlang.import("shop@127.0.0.1", &["--skip-unsupported", "--once"]);
    refused(&ours, &words(&once), "--replace");
    redis::cmd("T.CLEAR").arg("users").exec(&mut client).expect("it is there");
    check_counts(&done(&ours, &[words(&once), vec!["--replace"]].concat()));
    check_equal(&mut theirs, &ours);
    // No checkpoint or file is left behind.
    assert_eq!(theirs.evaluate("mnesia:system_info(checkpoints)"), "[]");
    let left = std::fs::read_dir(erlang.place.join("shop")).expect("Mnesia's directory is there");
    let names = left.map(|entry| entry.expect("it can be read").file_name().to_string_lossy().into_owned());
    assert_eq!(names.filter(|name| name.contains("mnemon")).count(), 0);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_mnesia_that_cannot_be_copied_whole_is_refused_before_anything_is_changed() {
    let Some(erlang) = Erlang::start("mnesia-node-refused") else { return };
    let ours = start(&erlang.place.join("data"));
    let (mut shop, mut other) = (erlang.node("shop"), erlang.node("other"));
    let import = |node: &str, more: &[&str]| erlang.import(node, &[&["--once"], more].concat());
    assert_eq!(shop.evaluate("node()"), "'shop@127.0.0.1'");
    refused(&ours, &words(&import("shop@127.0.0.1", &[])), "Mnesia is not running on shop@127.0.0.1");

    shop.does("fill()");
    other.does("mnesia:start()");
    shop.evaluate("mnesia:change_config(extra_db_nodes, ['other@127.0.0.1'])");
    other.does("mnesia:wait_for_tables([schema], 10000)");
    for (node, more, cause) in [
        ("shop@127.0.0.1", &[][..], "--skip-unsupported"),
        ("shop@127.0.0.1", &["--tables", "nobody"], "its tables are marks, orders"),
        ("other@127.0.0.1", &["--tables", "users,marks"], "users is on shop@127.0.0.1"),
    ] {
        refused(&ours, &words(&import(node, more)), cause);
    }
    shop.does(&format!("mnesia:dirty_write({{marks, {TOO_DEEP}, 1}})"));
    refused(&ours, &words(&import("shop@127.0.0.1", &["--tables", "marks"])), "nested too deeply in id");
    let tables = done(&ours, &["ctl", "tables"]);
    assert!(!tables.contains("users") && !tables.contains("marks"), "{tables}");

    // A dry run does not contact a Mnemon node.
    let dry =
        import("shop@127.0.0.1", &["--tables", "users", "--dry-run", "--connect", "http://127.0.0.1:1"]);
    let output = finished(binary().args(&dry));
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success() && stdout.contains("20000"), "{stdout}");

    erlang.write_cookie("cookie", "another");
    let output = finished(binary().args(import("shop@127.0.0.1", &[])));
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(2) && stderr.contains("a different cookie"), "{stderr}");
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_live_import_reports_why_it_cannot_continue() {
    let Some(erlang) = Erlang::start("mnesia-node-lost") else { return };
    let mut theirs = erlang.node("shop");
    theirs.does("fill()");
    let ours = start(&erlang.place.join("data"));
    let mut client = client_of(&ours);
    let http = ours.http();
    // The import is following changes once the marker record has reached the Mnemon node.
    let mut follow = |more: &[&str]| {
        if has_mark(&mut client, 0) {
            redis::cmd("T.DROP").arg("marks").exec(&mut client).expect("it is there");
        }
        let words = [more, &["--tables", "marks,ranks", "--connect", &http]].concat();
        let follower = Running::spawn(binary().args(erlang.import("shop@127.0.0.1", &words)));
        wait_until(|| has_mark(&mut client, 0));
        follower
    };
    // An unsupported record replaces a supported one.
    let follower = follow(&[]);
    theirs.does(&format!("mnesia:dirty_write({{marks, 0, {TOO_DEEP}}})"));
    wait_until(|| !has_mark(&mut client_of(&ours), 0));
    follower.signal("INT");
    let (status, log) = follower.end();
    assert!(status.code() == Some(1) && log.contains("nested too deeply in value"), "{log}");

    theirs.does("mnesia:dirty_write({marks, 0, 0})");
    let follower = follow(&["--replace"]);
    theirs.does("element(2, mnesia:delete_table(ranks))");
    let (status, log) = follower.end();
    assert!(status.code() == Some(1) && log.contains("ranks was deleted on shop@127.0.0.1"), "{log}");

    theirs.does("element(2, mnesia:create_table(ranks, []))");
    let follower = follow(&["--replace"]);
    theirs.process.0.kill().expect("it runs");
    let (status, log) = follower.end();
    assert!(status.code() == Some(1) && log.contains("lost the connection to shop@127.0.0.1"), "{log}");
    assert!(log.contains("--replace"), "{log}");
}

#[test]
fn a_local_content_table_of_several_nodes_is_listed_as_unsupported() {
    let Some(erlang) = Erlang::start("mnesia-local-content") else { return };
    let ours = start(&erlang.place.join("data"));
    let (mut shop, mut other) = (erlang.node("shop"), erlang.node("other"));
    shop.does("mnesia:start()");
    other.does("mnesia:start()");
    shop.evaluate("mnesia:change_config(extra_db_nodes, ['other@127.0.0.1'])");
    for (table, nodes) in [("spool", "[node(), 'other@127.0.0.1']"), ("own", "[node()]")] {
        shop.does(&format!(
            "element(2, mnesia:create_table({table}, [{{local_content, true}}, {{ram_copies, {nodes}}}]))"
        ));
    }
    let file = erlang.place.join("shop.backup");
    shop.does(&format!("mnesia:backup({file:?})"));
    refused(&ours, &["ctl", "import", "--mnesia-backup", file.to_str().unwrap()], "has no tables");
    shop.evaluate(
        "mnesia:activate_checkpoint([{name, all}, {min, [schema, spool]}, {ram_overrides_dump, true}])",
    );
    shop.does(&format!("mnesia:backup_checkpoint(all, {file:?})"));
    let cause = "spool: local_content: each of its 2 nodes";
    refused(&ours, &["ctl", "import", "--mnesia-backup", file.to_str().unwrap()], cause);
    refused(&ours, &words(&erlang.import("shop@127.0.0.1", &["--once"])), cause);
    done(&ours, &words(&erlang.import("shop@127.0.0.1", &["--once", "--tables", "own"])));
}

#[test]
fn an_import_from_mnesia_fails_if_the_record_counts_differ_without_a_reason() {
    let Some(erlang) = Erlang::start("mnesia-counts") else { return };
    let ours = start(&erlang.place.join("data"));
    let mut theirs = erlang.node("shop");
    theirs.does("mnesia:create_schema([node()]), mnesia:start()");
    theirs.does("element(2, mnesia:create_table(tags, [{type, bag}, {disc_copies, [node()]}]))");
    // --undefined-as-null makes these two records equal.
    theirs.does("mnesia:dirty_write({tags, 1, undefined}), mnesia:dirty_write({tags, 1, nil})");
    let file = erlang.place.join("shop.backup");
    theirs.does(&format!("mnesia:backup({file:?})"));
    let live = erlang.import("shop@127.0.0.1", &["--once"]);
    for import in [words(&live), vec!["ctl", "import", "--mnesia-backup", file.to_str().unwrap()]] {
        done(&ours, &[&import[..], &["--replace"]].concat());
        let merging = [&import[..], &["--replace", "--undefined-as-null"]].concat();
        refused(&ours, &merging, "the record counts of tags differ");
    }
}
