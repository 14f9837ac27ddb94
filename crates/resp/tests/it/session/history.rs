//! The history commands on one node: their rights, the memory limit, collections and the alarm.

use mnemon_resp::Settings;
use mnemon_table::history::HistoryAlarms;

use super::{Client, Node, runtime};

/// The value of a field in the reply to `T.FEED`.
fn field(reply: &str, name: &str) -> String {
    reply.split("\r\n").skip_while(|line| *line != name).nth(2).unwrap().to_owned()
}

#[test]
fn history_needs_the_rights_on_its_table() {
    let users = ["reader:pw:r:t", "writer:pw:w:t", "other:pw:rw:u"].map(|user| user.parse().unwrap());
    let node =
        Node::with(Settings { password: Some("pw".to_owned()), users: users.into(), ..Settings::default() });
    let as_user = |user: &str| {
        let mut client = node.client();
        client.set_up(&[&format!("AUTH {user} pw")]);
        client
    };
    as_user("default").set_up(&["T.CREATE t", "T.HISTORY t", "T.CONSUMER t index SNAPSHOT"]);
    let cursor = field(&as_user("default").say("T.FEED t NOW"), "cursor");
    let ack = format!("T.ACK t index snapshot {cursor}");
    let reads = [
        "T.FEED t SNAPSHOT",
        "T.FEED t CONSUMER c",
        "T.VERSIONS t 1",
        "T.HISTORYINFO t",
        "T.CONSUMER t c NOW",
        &ack,
    ];
    for (command, owner) in
        reads.map(|read| (read, "reader")).into_iter().chain([("T.HISTORY t OFF", "writer")])
    {
        for user in ["other", "reader", "writer"] {
            let reply = as_user(user).say(command);
            assert!(
                reply.starts_with(if user == owner { &['*', '+'][..] } else { &['-'] }),
                "{user}> {command}: {reply}"
            );
            assert_eq!(reply.starts_with("-NOPERM"), user != owner, "{user}> {command}: {reply}");
        }
    }
    assert!(as_user("reader").say("T.READ mnemon.consumers t/c").starts_with("-NOPERM"));
}

#[test]
fn the_versions_of_a_collection_have_its_elements() {
    let mut client = Node::new().client();
    client.set_up(&["T.HISTORY db0"]);
    for command in ["HSET h a 1", "HSET h b 2", "DEL h"] {
        assert_eq!(client.say(command), ":1\r\n");
    }
    let values = |version: &String| {
        let version: serde_json::Value = serde_json::from_str(version).unwrap();
        format!("{} {}", version["old"]["value"], version["new"]["value"])
    };
    assert_eq!(
        Vec::from_iter(client.strings("T.VERSIONS db0 h").iter().map(values)),
        [r#"{"a":"1","b":"2"} null"#, r#"{"a":"1"} {"a":"1","b":"2"}"#, r#"null {"a":"1"}"#]
    );
}

#[test]
fn history_counts_towards_the_memory_limit() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["CONFIG SET maxmemory 100000", "T.CREATE t", "T.HISTORY t"]);
    let overwrite = |client: &mut Client| {
        node.host.check_max_memory();
        client.say(&format!(r#"T.WRITE t [1,"{}"]"#, "x".repeat(5_000)))
    };
    assert!((0..20).any(|_| overwrite(&mut client).starts_with("-OOM")));
    client.set_up(&["T.HISTORY t BYTES 20000"]);
    assert!((0..20).all(|_| overwrite(&mut client) == "+OK\r\n"));
}

#[test]
fn a_cache_leaves_room_for_its_history_but_is_not_emptied_for_it() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["CONFIG SET maxmemory 200000 maxmemory-policy allkeys-lru"]);
    node.host.check_max_memory();
    assert!(client.say("T.HISTORY db0").contains("more than half of the memory limit"));
    client.set_up(&["T.HISTORY db0 BYTES 100000"]);
    node.catalog.maintenance().maintain();
    (0..1_000).for_each(|key| client.set_up(&[&format!("SET {key} {key:0200}")]));
    let keys: usize = client.say("DBSIZE").trim_matches([':', '\r', '\n']).parse().unwrap();
    assert!((200..500).contains(&keys), "{keys}");
    assert!(client.say("T.FEED db0 NOW").starts_with('*'));
}

#[test]
fn the_alarm_warns_before_a_consumer_loses_changes() {
    let (node, mut alarms) = (Node::new(), HistoryAlarms::default());
    let mut client = node.client();
    let mut raised = || {
        runtime().block_on(alarms.update(&node.catalog));
        let all = node.catalog.diagnostics.alarms.list().into_iter();
        Vec::from_iter(all.map(|alarm| (alarm.subject, alarm.is_critical)))
    };
    client.set_up(&["T.CREATE t", "T.HISTORY t KEEP 100s", "T.CONSUMER t index NOW", "T.WRITE t [1,1]"]);
    for (after_ms, is_critical) in [(49_000, None), (2_000, Some(false)), (50_000, Some(true))] {
        node.clock.advance(after_ms);
        node.catalog.maintenance().maintain();
        assert_eq!(
            raised(),
            Vec::from_iter(is_critical.map(|is_critical| ("t/index".to_owned(), is_critical)))
        );
    }
    assert_eq!(client.say("T.CONSUMER t index DELETE"), ":1\r\n");
    assert_eq!(raised(), []);
    client.set_up(&["T.HISTORY t BYTES 10", "T.WRITE t [1,2]"]);
    assert_eq!(raised(), [("t".to_owned(), false)], "the size limit leaves less than a tenth of the age");
}
