//! `CLIENT TRACKING` on one node. The invalidations of a database arrive in order, so the next one shows that
//! earlier writes have caused none.

use mnemon_resp::Server;
use mnemon_resp::protocol::Reply;

use crate::client::{Client, serve};

fn run(client: &mut Client, commands: &str) {
    commands.split("; ").for_each(|command| assert!(!client.say(command).is_error(), "{command}"));
}

/// Returns a client that has run `commands`, and another one.
fn start(commands: &str) -> (Server, Client, Client) {
    let server = serve(|config| config.users = vec!["ada:pw:r:db0".parse().unwrap()]);
    let [mut reader, writer] = [(); 2].map(|()| Client::connect(server.local_addr()));
    run(&mut reader, &format!("HELLO 3; {commands}"));
    (server, reader, writer)
}

#[track_caller]
fn expect(client: &mut Client, keys: &[&str]) {
    for key in keys {
        let keys = if *key == "*" { Reply::Null } else { Reply::Array(vec![Reply::bulk(key)]) };
        assert_eq!(client.receive().0, Reply::Push(vec![Reply::bulk("invalidate"), keys]));
    }
}

#[test]
fn each_read_key_is_invalidated_once() {
    let (_server, mut reader, mut writer) = start("CLIENT TRACKING ON; MGET a b; MULTI; HGET h f; EXEC");
    run(&mut writer, "SET unread 1; SET a 1; SET a 2; HSET h f v; FLUSHDB");
    expect(&mut reader, &["a", "h", "*"]);
}

#[test]
fn the_invalidation_of_a_clients_own_write_follows_its_reply() {
    let (_server, mut reader, _) = start("CLIENT TRACKING ON; GET a; SET a 1");
    reader.send(&["PING"]);
    expect(&mut reader, &["a"]);
}

/// Runs the command in its arguments, without declaring a key.
const CALL: &str = "EVAL return(redis.call(unpack(ARGV))) 0";

#[test]
fn the_undeclared_keys_of_a_script_are_tracked() {
    let (_server, mut reader, mut writer) = start("SET a 1; SADD s x; CLIENT TRACKING ON");
    assert_eq!(reader.say(&format!("{CALL} GET a")), Reply::bulk("1"));
    assert!(reader.say(&format!("{CALL} GET s")).is_error());
    run(&mut reader, &format!("MULTI; PING; {CALL} MGET b"));
    assert_eq!(
        reader.say("EXEC"),
        Reply::Array(vec![Reply::simple("PONG"), Reply::Array(vec![Reply::Null])])
    );
    run(&mut writer, "SET unread 1; SET a 2; SET a 3; DEL s; SET b 1; FLUSHDB");
    expect(&mut reader, &["a", "s", "b", "*"]);
}

#[test]
fn caching_applies_to_the_undeclared_keys_of_a_script() {
    let (_server, mut reader, mut writer) =
        start(&format!("CLIENT TRACKING ON OPTIN; {CALL} GET a; CLIENT CACHING YES; {CALL} GET b"));
    run(&mut writer, "MSET a 1 b 1; FLUSHDB");
    expect(&mut reader, &["b", "*"]);
}

#[test]
fn the_invalidation_of_a_scripts_undeclared_write_follows_its_reply() {
    let (_server, mut reader, _) = start(&format!("CLIENT TRACKING ON; GET a; {CALL} SET a 1"));
    reader.send(&["PING"]);
    expect(&mut reader, &["a"]);
}

#[test]
fn a_script_with_too_many_keys_to_list_invalidates_all() {
    let script = "EVAL redis.call('GET',string.rep('k',2^21)) 0";
    let (_server, mut reader, _) = start(&format!("CLIENT TRACKING ON; {script}"));
    expect(&mut reader, &["*"]);
}

#[test]
fn a_change_of_a_field_ttl_invalidates_its_key() {
    let (_server, mut reader, mut writer) = start("HSET h f v; CLIENT TRACKING ON");
    for change in ["HEXPIRE h 100", "HGETEX h EX 200", "HPERSIST h"] {
        run(&mut reader, "HTTL h FIELDS 1 f; GET last");
        run(&mut writer, &format!("{change} FIELDS 1 f; INCR last"));
        expect(&mut reader, &["h", "last"]);
    }
}

#[test]
fn caching_applies_to_the_next_command_or_transaction() {
    for (mode, choice, keys) in [("OPTIN", "YES", ["a", "c", "*"]), ("OPTOUT", "NO", ["b", "d", "*"])] {
        let caching = format!("CLIENT CACHING {choice}");
        let (_server, mut reader, mut writer) = start(&format!(
            "CLIENT TRACKING ON {mode}; {caching}; GET a; GET b; {caching}; MULTI; GET c; EXEC; GET d"
        ));
        run(&mut writer, "MSET a 1 b 1 c 1 d 1; FLUSHDB");
        expect(&mut reader, &keys);
    }
}

#[test]
fn a_broadcast_covers_its_prefixes_in_the_databases_that_the_user_may_read() {
    let (server, mut reader, mut writer) = start("AUTH ada pw; CLIENT TRACKING ON BCAST PREFIX user:");
    let mut admin = Client::connect(server.local_addr());
    run(&mut admin, "HELLO 3; CLIENT TRACKING ON BCAST");
    run(&mut writer, "SELECT 1; SET user:secret 1");
    expect(&mut admin, &["user:secret"]);
    run(&mut writer, "SELECT 0; SET other 1; SET user:1 1; SET user:1 2");
    expect(&mut reader, &["user:1", "user:1"]);
}

#[test]
fn noloop_hides_a_clients_own_writes_and_no_others() {
    // Each list ends with a key that exists. Some of its commands change nothing.
    let writes = [
        "SET k 1; SET k 1; SETEX k 100 1; PSETEX k 100000 1; MSET k 1; DEL k; SETNX k 1; UNLINK k; SET k 1 NX",
        "INCR k; DECR k; INCRBY k 0; DECRBY k 0; EXPIRE k 100; PEXPIRE k 100000; PERSIST k",
        "HSET k f 1; HSET k f 1; HMSET k f 1; HINCRBY k f 0; HSETNX k g 1; HDEL k g",
        "SADD k a b; SREM k a",
        "LPUSH k a; RPUSH k b",
    ];
    for options in ["BCAST NOLOOP", "NOLOOP"] {
        let (_server, mut own, mut other) = start(&format!("CLIENT TRACKING ON {options}"));
        for commands in writes {
            run(&mut own, &format!("EXISTS k first; {commands}"));
            run(&mut other, "SET first 1; DEL k");
            expect(&mut own, &["first", "k"]);
        }
    }
}

#[test]
fn a_write_that_changes_nothing_does_not_hide_the_next_change() {
    let (_server, mut own, mut other) = start("SET k 1; CLIENT TRACKING ON BCAST NOLOOP");
    run(&mut own, "SET k 2 NX; DEL absent; PERSIST k");
    assert!(own.say("LPUSH k a").is_error());
    run(&mut other, "SET k 3; SET absent 1");
    expect(&mut own, &["k", "absent"]);
}

#[test]
fn contradictory_options_are_refused_and_reset_ends_tracking() {
    let (_server, mut reader, _) = start("CLIENT TRACKING ON");
    for options in ["BCAST", "PREFIX a", "OPTIN OPTOUT", "REDIRECT 999"] {
        assert!(reader.say(&format!("CLIENT TRACKING ON {options}")).is_error(), "{options}");
    }
    assert_eq!(reader.say("CLIENT GETREDIR"), Reply::Int(0));
    run(&mut reader, "RESET");
    assert_eq!(reader.say("CLIENT GETREDIR"), Reply::Int(-1));
}
