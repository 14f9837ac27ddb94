//! Clients on strongly consistent databases while other nodes write.

use std::sync::Arc;

use mnemon_resp::protocol::ArgsBuf;
use mnemon_resp::{Execution, Host, Settings};
use mnemon_store::ManualClock;
use mnemon_testkit::Late;

use super::{Client, START_MS, check, runtime};

fn site() -> (Arc<Host>, Late) {
    let (catalog, late) = Late::catalog(Box::new(ManualClock::at(START_MS)));
    (Arc::new(Host::new(catalog, Settings::default())), late)
}

fn client(host: &Arc<Host>) -> Client {
    Client { inner: mnemon_resp::Client::new(host.clone(), "test") }
}

/// Runs a command from another node's client before the next commit.
fn meanwhile(host: &Arc<Host>, late: &Late, command: &'static str) {
    let host = host.clone();
    late.before_next(move || drop(client(&host).say(command)));
}

#[test]
fn exec_is_planned_again_when_only_rows_have_changed_that_its_commands_looked_at() {
    let (host, late) = site();
    let mut client = client(&host);
    for watched in [None, Some("WATCH watched")] {
        check(&mut client, &[("SET a old", "+OK\r\n"), ("SET watched 1", "+OK\r\n")]);
        watched.into_iter().for_each(|watch| client.set_up(&[watch]));
        check(
            &mut client,
            &[
                ("MULTI", "+OK\r\n"),
                ("RENAME a b", "+QUEUED\r\n"),
                ("SELECT 1", "+QUEUED\r\n"),
                ("SET c 1", "+QUEUED\r\n"),
            ],
        );
        meanwhile(&host, &late, "SET a new");
        check(
            &mut client,
            &[
                ("EXEC", "*3\r\n+OK\r\n+OK\r\n+OK\r\n"),
                ("GET c", "$1\r\n1\r\n"),
                ("SELECT 0", "+OK\r\n"),
                ("GET b", "$3\r\nnew\r\n"),
                ("EXISTS a c", ":0\r\n"),
            ],
        );
    }
}

#[test]
fn exec_answers_nil_when_a_watched_key_has_changed_before_it_is_applied() {
    let (host, late) = site();
    let mut client = client(&host);
    for command in ["SET b 1", "RENAME a b"] {
        client.set_up(&["SET a old", "WATCH a", "MULTI"]);
        check(&mut client, &[(command, "+QUEUED\r\n")]);
        meanwhile(&host, &late, "SET a new");
        check(&mut client, &[("EXEC", "*-1\r\n"), ("GET a", "$3\r\nnew\r\n"), ("GET b", "$-1\r\n")]);
    }
}

#[test]
fn a_transaction_that_is_refused_selects_no_database() {
    let (host, late) = site();
    let mut client = client(&host);
    for changes in [true, false] {
        client.set_up(&["SET a old", "WATCH a", "MULTI"]);
        check(&mut client, &[("SELECT 1", "+QUEUED\r\n"), ("SET b 1", "+QUEUED\r\n")]);
        if changes {
            meanwhile(&host, &late, "SET a new");
        }
        let (answer, present) =
            if changes { ("*-1\r\n", "$3\r\nnew\r\n") } else { ("*2\r\n+OK\r\n+OK\r\n", "$-1\r\n") };
        check(&mut client, &[("EXEC", answer), ("GET a", present)]);
    }
}

#[test]
fn a_guarded_command_decides_again_when_its_row_has_changed_meanwhile() {
    let (host, late) = site();
    let mut client = client(&host);
    client.set_up(&["SET a old"]);
    meanwhile(&host, &late, "SET a new");
    check(&mut client, &[("RENAME a b", "+OK\r\n"), ("GET b", "$3\r\nnew\r\n")]);
}

#[test]
fn a_watched_transaction_takes_no_command_that_would_outlive_its_abort() {
    let (host, _late) = site();
    let mut client = client(&host);
    for command in ["HELLO 3", "AUTH ada secret", "READONLY", "SUBSCRIBE news"] {
        client.set_up(&["WATCH a", "MULTI"]);
        assert!(client.say(command).contains("not allowed inside MULTI"), "{command}");
        assert!(client.say("EXEC").starts_with("-EXECABORT"));
    }
}

#[test]
fn a_script_reads_no_old_row_of_a_database_that_it_selects() {
    let (host, late) = site();
    let mut client = client(&host);
    client.set_up(&["SELECT 1", "SET a old", "SELECT 0"]);
    let other = host.clone();
    late.before_next(move || self::client(&other).set_up(&["SELECT 1", "SET a new"]));
    let read = r#"EVAL 'redis.call("SELECT", 1) return redis.call("GET", "a")' 0"#;
    check(&mut client, &[(read, "$3\r\nnew\r\n")]);
}

#[test]
fn a_repeated_command_does_not_take_unavailable_rows_for_absent_keys() {
    for commands in [&["RENAME a b"][..], &["MULTI", "RENAME a b", "EXEC"]] {
        let (catalog, late) = Late::catalog(Box::new(ManualClock::at(START_MS)));
        let rows = catalog.local_store().copy(catalog.database(0).id()).unwrap();
        let host = Arc::new(Host::new(catalog, Settings::default()));
        let mut own = client(&host);
        own.set_up(&["SET a old"]);
        let mut conflict = client(&host);
        late.before_next(move || drop(conflict.say("DEL a")));
        let (last, earlier) = commands.split_last().unwrap();
        earlier.iter().for_each(|command| drop(own.say(command)));
        let args: ArgsBuf = last.split(' ').collect();
        let Execution::Later(answering) = own.inner.execute(args.as_args()) else { panic!("it is pending") };
        // The commit conflicts, and the replica then begins to install a snapshot.
        late.settle();
        rows.await_rows(true);
        let reply = runtime().block_on(answering).to_bytes(own.inner.version());
        assert!(reply.starts_with(b"-LOADING"), "{}", String::from_utf8_lossy(&reply));
    }
}
