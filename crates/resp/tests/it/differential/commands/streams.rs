//! Streams. Entries have explicit IDs, because the servers' clocks differ.

use super::{Command, Random};

const STREAMS: [&str; 5] = ["x0", "x0", "x1", "x1", "l0"];
const IDS: [&str; 16] = [
    "0",
    "1-1",
    "1-*",
    "2-*",
    "3",
    "5-5",
    "9-*",
    "9-1",
    "0-0",
    "0-1",
    "-",
    "+",
    "x",
    "1-x",
    "(2",
    "18446744073709551615",
];
const GROUPS: [&str; 3] = ["g", "g", "h"];
const CONSUMERS: [&str; 3] = ["c", "c", "d"];

fn command(words: &[&str]) -> Command {
    words.iter().map(|word| word.as_bytes().to_vec()).collect()
}

impl Random {
    fn id(&mut self) -> &'static str {
        self.pick(&IDS)
    }

    pub(super) fn stream_command(&mut self) -> Command {
        let (key, group, consumer) = (self.pick(&STREAMS), self.pick(&GROUPS), self.pick(&CONSUMERS));
        let (id, other) = (self.id(), self.id());
        let count: &[&str] =
            self.pick(&[&[][..], &["COUNT", "1"], &["COUNT", "2"], &["COUNT", "x"], &["COUNT"]]);
        let mut words = match self.below(27) {
            0..=6 => {
                let trims: [&[&str]; 6] =
                    [&[], &[], &["MAXLEN", "5"], &["MINID", "=", "2"], &["NOMKSTREAM"], &["MAXLEN", "x"]];
                let mut words = vec!["XADD", key];
                words.extend(self.pick(&trims));
                words.extend([id, "f", "v"]);
                if self.one_in(9) {
                    words.push("odd");
                }
                return command(&words);
            }
            7 => return command(&["XLEN", key]),
            8 | 9 => vec![self.pick(&["XRANGE", "XREVRANGE"]), key, id, other],
            10 => return command(&["XDEL", key, id, other]),
            11 => {
                return command(&[
                    "XTRIM",
                    key,
                    self.pick(&["MAXLEN", "MINID", "x"]),
                    self.pick(&["3", "0", "-1", "2-2"]),
                ]);
            }
            12 | 13 => {
                // Redis accepts `+` only from version 7.4 on.
                let [id, other] = [id, other].map(|id| if id == "+" { "$" } else { id });
                let mut words = vec!["XREAD"];
                words.extend(count);
                words.extend(["STREAMS", key, self.pick(&STREAMS), id, other]);
                return command(&words);
            }
            14 => return command(&["XGROUP", "CREATE", key, group, self.pick(&["0", "$", "2", "x"])]),
            15 => return command(&["XGROUP", "CREATE", key, group, "0", "MKSTREAM"]),
            16 => {
                let name = self.pick(&["CREATECONSUMER", "DELCONSUMER", "DESTROY"]);
                let words = [&["XGROUP", name, key, group][..], if name == "DESTROY" { &[] } else { &["c"] }];
                return command(&words.concat());
            }
            17..=20 => {
                let mut words = vec!["XREADGROUP", "GROUP", group, consumer];
                words.extend(count);
                words.extend(["STREAMS", key, self.pick(&[">", ">", ">", "0", "1-1", "$"])]);
                return command(&words);
            }
            21 => return command(&["XACK", key, group, id, other]),
            22 => return command(&["XPENDING", key, group]),
            23 => {
                let words = ["XCLAIM", key, group, consumer, "0", id, other];
                return command(
                    &[&words[..], self.pick(&[&[][..], &["JUSTID"], &["FORCE"], &["NO"]])].concat(),
                );
            }
            24 => vec!["XAUTOCLAIM", key, group, consumer, "0", id],
            25 => return command(&["XSETID", key, id]),
            _ => return command(&["XINFO", "GROUPS", self.pick(&["none", "l0"])]),
        };
        words.extend(count);
        command(&words)
    }
}
