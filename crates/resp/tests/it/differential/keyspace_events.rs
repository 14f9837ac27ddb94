//! Compares the keyspace events of the scenarios in `keyspace_events.txt` with those of Redis.

use std::net::SocketAddr;

use mnemon_resp::protocol::Reply;
use mnemon_testkit::conformance::Placement;

use super::commands::words;
use super::placements::Target;
use super::redis::Redis;
use crate::client::{Client, serve};

/// Keeps all keys in one partition, whose events arrive in order.
const TAG: &str = "{k}";
/// The key whose event ends a scenario.
const END: &str = "{k}end";

/// How a scenario's commands are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    Plain,
    Transaction,
    Script,
}

const FORMS: [Form; 3] = [Form::Plain, Form::Transaction, Form::Script];

/// The name and the key of each event, for each of two databases.
type Events = [Vec<(String, String)>; 2];

fn scenarios() -> impl Iterator<Item = &'static str> {
    include_str!("keyspace_events.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn text(reply: &Reply) -> String {
    let Reply::Bulk(bytes) = reply else { panic!("{reply:?} is not a string") };
    String::from_utf8_lossy(bytes).into_owned()
}

/// The clients of one server.
struct Side {
    writer: Client,
    blocked: Client,
    listener: Client,
    databases: [usize; 2],
    dump: Vec<u8>,
}

impl Side {
    fn connect(addr: SocketAddr, first: usize) -> Self {
        let [mut writer, mut blocked, mut listener] = [(); 3].map(|()| Client::connect(addr));
        assert_eq!(writer.call(&["CONFIG", "SET", "notify-keyspace-events", ""]), Reply::OK);
        for database in [first + 1, first] {
            listener.say(&format!("PSUBSCRIBE __keyevent@{database}__:*"));
            blocked.say(&format!("SELECT {database}"));
            writer.say(&format!("SELECT {database}"));
            writer.say("FLUSHDB");
        }
        writer.say("SET dumped 1");
        let Reply::Bulk(dump) = writer.say("DUMP dumped") else { panic!("DUMP has failed") };
        assert_eq!(writer.say("CONFIG SET notify-keyspace-events EAn"), Reply::OK);
        Self { writer, blocked, listener, databases: [first, first + 1], dump }
    }

    /// The position of the next event's database, and its name and key.
    fn next_event(&mut self) -> (usize, String, String) {
        let Reply::Array(parts) = self.listener.receive().0 else { panic!("no message") };
        let channel = text(&parts[2]);
        let (prefix, name) = channel.split_once(':').unwrap();
        (
            usize::from(prefix != format!("__keyevent@{}__", self.databases[0])),
            name.to_owned(),
            text(&parts[3]),
        )
    }

    fn command(&self, text: &str) -> Vec<Vec<u8>> {
        let word = |word: &str| match word {
            "a" | "b" | "c" | "d" | "none" => format!("{TAG}{word}").into_bytes(),
            "$other" => self.databases[1].to_string().into_bytes(),
            "$dump" => self.dump.clone(),
            word => word.into(),
        };
        text.split(' ').map(word).collect()
    }

    fn play(&mut self, commands: &str, form: Form) -> Events {
        let mut commands = commands.split("; ").peekable();
        let blocking = commands.next_if(|first| first.starts_with('&'));
        if let Some(blocking) = blocking {
            self.blocked.send(&self.command(&blocking[1..]));
            while !text(&self.writer.say("INFO clients")).contains("blocked_clients:1") {}
        }
        if form == Form::Transaction {
            self.writer.say("MULTI");
        }
        let call = ["EVAL", "return redis.pcall(unpack(ARGV))", "1", END];
        for command in commands {
            let prefix = if form == Form::Script { words(&call) } else { Vec::new() };
            self.writer.call(&[prefix, self.command(command)].concat());
        }
        if form == Form::Transaction {
            assert!(matches!(self.writer.say("EXEC"), Reply::Array(_)));
        }
        if blocking.is_some() {
            self.blocked.receive();
        }
        self.finish()
    }

    /// Empties the databases, which causes no event, and returns the events so far.
    fn finish(&mut self) -> Events {
        for database in self.databases.into_iter().rev() {
            for command in [&format!("SELECT {database}"), &format!("SET {END} 1"), "FLUSHDB"] {
                assert_eq!(self.writer.say(command), Reply::OK);
            }
        }
        let (mut events, mut ends) = (Events::default(), 0);
        while ends < events.len() {
            match self.next_event() {
                (_, name, key) if key == END => ends += usize::from(name == "set"),
                (database, name, key) => events[database].push((name, key)),
            }
        }
        events
    }
}

/// Applies the documented difference: `new` follows `rename_from` here.
fn with_new_after_rename_from(mut events: Events) -> Events {
    for index in 1..events[0].len() {
        if events[0][index].0 == "rename_from" {
            events[0].swap(index - 1, index);
        }
    }
    events
}

/// Plays each scenario in one form. Three consecutive values of `round` cover all forms.
pub(super) fn compare(target: Target, redis: SocketAddr, round: usize) {
    let [mut ours, mut theirs] = [target.addr, redis].map(|addr| Side::connect(addr, target.first_database));
    if target.placement.is_partitioned() || !target.has_replica {
        for _ in ours.databases {
            assert_eq!(ours.next_event().1, "lagged");
        }
    }
    for (scenario, form) in scenarios().zip(FORMS.into_iter().cycle().skip(round)) {
        let (commands, expected) = match scenario.split_once(" => ") {
            Some((commands, names)) => {
                let events = names.split(' ').map(|name| (name.to_owned(), format!("{TAG}a")));
                (commands, [events.collect(), Vec::new()])
            }
            None => (scenario, with_new_after_rename_from(theirs.play(scenario, form))),
        };
        assert_eq!(ours.play(commands, form), expected, "{commands} as {form:?} on {target:?}");
    }
    assert_eq!(ours.writer.call(&["CONFIG", "SET", "notify-keyspace-events", ""]), Reply::OK);
}

#[test]
fn writes_publish_the_keyspace_events_of_redis() {
    let Some(redis) = Redis::start() else { return };
    for round in 0..FORMS.len() {
        let server = serve(|_| {});
        let target = Target {
            addr: server.local_addr(),
            placement: Placement::Local,
            has_replica: true,
            first_database: 0,
        };
        compare(target, redis.addr, round);
    }
}

#[test]
fn every_writing_command_has_a_keyspace_event_scenario() {
    let server = serve(|_| {});
    let Reply::Array(commands) = Client::connect(server.local_addr()).say("COMMAND") else {
        panic!("no commands")
    };
    let is_played = |name: &str| {
        let mut commands = scenarios().flat_map(|scenario| scenario.split("; "));
        commands
            .any(|command| command.split(' ').next().is_some_and(|first| first.eq_ignore_ascii_case(name)))
    };
    let mut missing = Vec::new();
    for command in commands {
        let Reply::Array(facts) = command else { panic!("{command:?}") };
        let (name, Reply::Array(flags)) = (text(&facts[0]), &facts[2]) else { panic!("{facts:?}") };
        if flags.contains(&Reply::simple("write")) && !name.starts_with("t.") && !is_played(&name) {
            missing.push(name);
        }
    }
    missing.sort_unstable();
    // These have no events.
    assert_eq!(missing, ["flushall", "flushdb", "swapdb"]);
}
