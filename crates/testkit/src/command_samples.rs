//! An everyday use of each Redis command, on values of any size. The cost sweep of the benchmarks and the test of the
//! documented costs both run them.
//!
//! A sample is a line of `command_samples.txt`: `[preparation =>] command [; undoing command ...]`. It leaves the values
//! of [`Values::commands`] at their size, so it can be repeated.

/// The words of a command.
pub type Command = Vec<Vec<u8>>;

/// The commands that have no sample, because they change a connection's mode, need a cluster or are always refused.
const UNSAMPLED: &str = "asking auth cluster debug hello monitor psubscribe punsubscribe quit reset sentinel ssubscribe \
                         subscribe sunsubscribe unsubscribe readonly readwrite wait";
const ELEMENTS_PER_COMMAND: usize = 1_000;
const CONSUMERS: usize = 5;

/// The command whose reply is [`Values::dump`].
pub const DUMP: [&str; 2] = ["DUMP", "hash"];

/// The values on which the samples run.
#[derive(Clone, Debug)]
pub struct Values {
    /// The number of elements of each collection.
    pub elements: usize,
    /// The length of each string.
    pub bytes: usize,
    /// The reply to [`DUMP`], once the values exist.
    pub dump: Vec<u8>,
}

fn words(line: &str) -> Command {
    line.split_ascii_whitespace().map(|word| word.as_bytes().to_vec()).collect()
}

impl Values {
    /// The commands that create the values in an empty database.
    #[must_use]
    pub fn commands(&self) -> Vec<Command> {
        let lines = [
            "SET string {string}",
            "SET other {string}",
            "SET timed {string} EX 100000",
            "SET counter 1",
            "SCRIPT LOAD return(1)",
            "XGROUP CREATE stream group 0 MKSTREAM",
            "XGROUP CREATECONSUMER stream group idle",
        ];
        let mut commands = Vec::from_iter(lines.map(|line| self.command(line, 0)));
        let half = self.elements / 2;
        let mut add = |head: &str, element: &dyn Fn(usize) -> String| {
            for chunk in Vec::from_iter((0..self.elements).map(element)).chunks(ELEMENTS_PER_COMMAND) {
                commands.push(words(&format!("{head} {}", chunk.join(" "))));
            }
        };
        add("HSET hash", &|at| format!("m{at} {at}"));
        add("RPUSH list", &|at| format!("m{at}"));
        add("RPUSH numbers", &|at| (at * 7_919 % self.elements).to_string());
        add("SADD set", &|at| format!("m{at}"));
        add("SADD set2", &|at| format!("m{}", half + at));
        add("ZADD zset", &|at| format!("{at} m{at}"));
        add("ZADD zset2", &|at| format!("{at}.5 m{}", half + at));
        add("ZADD lex", &|at| format!("0 m{at}"));
        add("PFADD hll", &|at| format!("m{at}"));
        add("PFADD hll2", &|at| format!("m{}", half + at));
        commands.extend((1..=self.elements).map(|at| words(&format!("XADD stream 1-{at} reading {at}"))));
        let share = self.elements / CONSUMERS;
        let read = |at| words(&format!("XREADGROUP GROUP group c{at} COUNT {share} STREAMS stream >"));
        commands.extend((0..CONSUMERS).map(read));
        commands
    }

    fn command(&self, line: &str, repetition: usize) -> Command {
        let word = |word: &str| match word {
            "{string}" => b"word, ".iter().copied().cycle().take(self.bytes).collect(),
            "{dump}" => self.dump.clone(),
            _ => {
                let numbers = [("{i}", repetition), ("{n}", self.elements), ("{last}", self.elements - 1)];
                let fill =
                    |word: String, (name, number): (&str, usize)| word.replace(name, &number.to_string());
                numbers.into_iter().fold(word.to_owned(), fill).into_bytes()
            }
        };
        line.split_ascii_whitespace().map(word).collect()
    }
}

/// One use of a command.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    preparation: Option<&'static str>,
    /// The command, and those that undo it.
    pub text: &'static str,
}

impl Sample {
    /// All samples. The last ones delete the values.
    pub fn all() -> impl Iterator<Item = Self> {
        let lines = include_str!("command_samples.txt").lines().filter(|line| !line.is_empty());
        lines.map(|text| match text.split_once(" => ") {
            Some((preparation, text)) => Self { preparation: Some(preparation), text },
            None => Self { preparation: None, text },
        })
    }

    /// Whether a command that Redis also has lacks a sample. The name is in lower case.
    #[must_use]
    pub fn is_missing(name: &str) -> bool {
        let is_excepted = name.starts_with("t.") || UNSAMPLED.split(' ').any(|other| other == name);
        let mut used = Self::all().flat_map(Self::names);
        !is_excepted && !used.any(|other| other.eq_ignore_ascii_case(name))
    }

    /// The name of each command, in upper case.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.text.split(" ; ").filter_map(|command| command.split(' ').next())
    }

    /// The command that must run before this repetition, and is not measured.
    #[must_use]
    pub fn preparation(self, values: &Values, repetition: usize) -> Option<Command> {
        self.preparation.map(|line| values.command(line, repetition))
    }

    /// The commands of one repetition.
    pub fn commands(self, values: &Values, repetition: usize) -> impl Iterator<Item = Command> {
        self.text.split(" ; ").map(move |line| values.command(line, repetition))
    }
}
