//! The steps of one writer, and the expected state after each. No two writers share a key.

use redis::{Cmd, Pipeline, Value, cmd, pipe};

/// Keys over which the rows of a writer rotate.
pub(crate) const ROWS: u64 = 7;
/// Different values of the indexed attribute.
pub(crate) const TAGS: u64 = 5;
const STEPS: u64 = 11;
/// The number of elements kept when older ones are removed.
const ELEMENTS: usize = 3;
/// Steps after which the growing string is reset.
const TEXT_STEPS: u64 = STEPS * 20;

/// The state that a writer has produced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct World {
    /// A string that is overwritten.
    pub(crate) string: Option<u64>,
    /// A counter, which reveals steps that are applied twice.
    pub(crate) counter: Option<u64>,
    /// A growing string, which also reveals reordering.
    pub(crate) text: Option<String>,
    /// Three values that one transaction always writes together: in two databases and in an indexed table.
    pub(crate) trio: [Option<u64>; 3],
    /// Records of a table with an index.
    pub(crate) rows: [Option<u64>; ROWS as usize],
    /// The elements of a list, a set, a sorted set, a stream and a consumer of its group, which always change
    /// together.
    pub(crate) elements: Vec<u64>,
}

impl World {
    /// Does step `n`.
    pub(crate) fn advance(&mut self, n: u64) {
        match n % STEPS {
            0 => self.string = Some(n),
            1 => self.counter = Some(self.counter.unwrap_or(0) + 1),
            2 | 7 => self.trio = [Some(n); 3],
            3 | 4 => self.rows[(n % ROWS) as usize] = Some(n),
            6 if n.is_multiple_of(2) => self.trio = [None; 3],
            8 if (n / STEPS).is_multiple_of(20) => self.text = Some(String::new()),
            8 => self.text.get_or_insert_default().push_str(&format!("{n};")),
            9 => self.elements.push(n),
            10 => drop(self.elements.drain(..self.elements.len().saturating_sub(ELEMENTS))),
            // The key expires immediately, or the command is rejected.
            _ => {}
        }
    }
}

/// The record that a step writes.
pub(crate) fn record(id: u64, n: u64) -> String {
    format!(r#"{{"id":{id},"n":{n},"tag":{}}}"#, n % TAGS)
}

pub(crate) fn row_id(writer: u64, place: u64) -> u64 {
    writer * 100 + place
}

/// The commands of a writer's step `n`. A transaction is one pipeline.
pub(crate) fn commands(writer: u64, n: u64) -> Step {
    let key = |name: &str| format!("{name}:{writer}");
    let one = |command: &str, words: &[&str]| {
        let mut made = cmd(command);
        made.arg(words);
        Step::One(made)
    };
    let number = n.to_string();
    match n % STEPS {
        0 => one("SET", &[&key("string"), &number]),
        1 => one("INCR", &[&key("counter")]),
        2 | 7 => {
            let mut all = pipe();
            all.atomic().cmd("SET").arg(key("trio")).arg(n);
            all.cmd("T.WRITE").arg("trio").arg(record(writer, n));
            all.cmd("HSET").arg(key("trio-hash")).arg("n").arg(n);
            Step::Together(all)
        }
        3 | 4 => one("T.WRITE", &["rows", &record(row_id(writer, n % ROWS), n)]),
        5 => one("SET", &[&key("gone"), &number, "PX", "1"]),
        6 if n.is_multiple_of(2) => {
            let mut all = pipe();
            all.atomic().cmd("DEL").arg(key("trio"));
            all.cmd("T.DELETE").arg("trio").arg(writer);
            all.cmd("HDEL").arg(key("trio-hash")).arg("n");
            Step::Together(all)
        }
        // The key holds a string, so this must fail without any effect.
        6 => Step::Refused({
            let mut made = cmd("HSET");
            made.arg(key("string")).arg("field").arg(n);
            made
        }),
        9 => Step::Together(add_element(key, n)),
        10 => Step::Together(remove_elements(key, n)),
        _ if n % TEXT_STEPS < STEPS => one("SET", &[&key("text"), ""]),
        _ => one("APPEND", &[&key("text"), &format!("{n};")]),
    }
}

fn add_element(key: impl Fn(&str) -> String, n: u64) -> Pipeline {
    let mut all = pipe();
    all.atomic().cmd("RPUSH").arg(key("list")).arg(n);
    all.cmd("SADD").arg(key("set")).arg(n);
    all.cmd("ZADD").arg(key("sorted")).arg(n).arg(n);
    all.cmd("XADD").arg(key("stream")).arg(n).arg(n).arg(n);
    all.cmd("XREADGROUP").arg(&["GROUP", "group", "consumer", "STREAMS", &key("stream"), ">"]);
    all
}

fn remove_elements(key: impl Fn(&str) -> String, n: u64) -> Pipeline {
    // The oldest element, which the previous step pushed over the limit. Before the limit is reached this is 0,
    // which matches no element.
    let oldest = (n - 1).saturating_sub(STEPS * ELEMENTS as u64);
    let mut all = pipe();
    all.atomic().cmd("LTRIM").arg(key("list")).arg(-(ELEMENTS as i64)).arg(-1);
    all.cmd("SREM").arg(key("set")).arg(oldest);
    all.cmd("ZREMRANGEBYRANK").arg(key("sorted")).arg(0).arg(-(ELEMENTS as i64) - 1);
    all.cmd("XTRIM").arg(key("stream")).arg("MAXLEN").arg(ELEMENTS);
    all.cmd("XACK").arg(key("stream")).arg("group").arg(oldest);
    all
}

/// The commands of a step.
pub(crate) enum Step {
    One(Cmd),
    Together(Pipeline),
    /// The reply must be an error, unless the string does not exist yet.
    Refused(Cmd),
}

impl Step {
    /// Sends the step and waits for the reply.
    pub(crate) fn run(&self, client: &mut redis::Connection) -> redis::RedisResult<()> {
        match self {
            Self::One(command) => command.query::<Value>(client).map(drop),
            Self::Together(all) => all.query::<Value>(client).map(drop),
            Self::Refused(command) => match command.query::<Value>(client) {
                Err(error) if error.code() == Some("WRONGTYPE") => Ok(()),
                Err(error) => Err(error),
                Ok(answer) => panic!("{answer:?} to what must be refused"),
            },
        }
    }
}
