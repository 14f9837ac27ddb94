//! Lists, sets and sorted sets. Random pops take the whole collection, so that both servers end in the same
//! state.

use super::{Command, Random};

const LISTS: [&str; 5] = ["l0", "l0", "l1", "l1", "k0"];
const SETS: [&str; 6] = ["s0", "s0", "s1", "s1", "z0", "h0"];
const SORTED_SETS: [&str; 6] = ["z0", "z0", "z1", "z1", "s0", "k1"];
const ELEMENTS: [&str; 9] = ["a", "b", "c", "d", "", "1", "2", "10", "e\r\n"];
const POSITIONS: [&str; 14] = [
    "0",
    "0",
    "1",
    "2",
    "3",
    "-1",
    "-1",
    "-2",
    "-3",
    "100",
    "-100",
    "9223372036854775807",
    "-9223372036854775808",
    "x",
];
const COUNTS: [&str; 8] = ["0", "1", "2", "3", "100", "-1", "-2", "x"];
const SCORES: [&str; 14] =
    ["0", "1", "1", "2", "3", "-1", "1.5", "0.1", "-inf", "+inf", "inf", "1e3", "x", "nan"];
const BOUNDS: [&str; 12] = ["-inf", "+inf", "0", "(0", "1", "(1", "2", "(2.5", "1.5", "(x", "", "3"];
const MEMBER_BOUNDS: [&str; 10] = ["-", "+", "[a", "(a", "[b", "(c", "[", "(", "x", "[zz"];

fn command(words: &[&str]) -> Command {
    words.iter().map(|word| word.as_bytes().to_vec()).collect()
}

impl Random {
    fn elements(&mut self, count: usize) -> Vec<&'static str> {
        (0..count).map(|_| self.pick(&ELEMENTS)).collect()
    }

    /// One of several words, or nothing.
    fn options(&mut self, all: &[&[&'static str]]) -> Vec<&'static str> {
        if self.one_in(2) { Vec::new() } else { all[self.below(all.len())].to_vec() }
    }

    pub(super) fn list_command(&mut self) -> Command {
        let key = self.pick(&LISTS);
        let (end, other_end) =
            (self.pick(&["LEFT", "RIGHT", "left"]), self.pick(&["LEFT", "RIGHT", "MIDDLE"]));
        let mut words = match self.below(21) {
            0..=5 => vec![self.pick(&["LPUSH", "RPUSH", "RPUSH", "LPUSHX", "RPUSHX"]), key],
            6 => vec![self.pick(&["LPOP", "RPOP"]), key],
            7 => vec![self.pick(&["LPOP", "RPOP"]), key, self.pick(&COUNTS)],
            8 => vec!["LLEN", key],
            9 => vec!["LINDEX", key, self.pick(&POSITIONS)],
            10 | 11 => vec!["LRANGE", key, self.pick(&POSITIONS), self.pick(&POSITIONS)],
            12 => vec!["LSET", key, self.pick(&POSITIONS), self.pick(&ELEMENTS)],
            13 => {
                let side = self.pick(&["BEFORE", "AFTER", "after", "BESIDE"]);
                vec!["LINSERT", key, side, self.pick(&ELEMENTS), self.pick(&ELEMENTS)]
            }
            14 => vec!["LREM", key, self.pick(&COUNTS), self.pick(&ELEMENTS)],
            15 => vec!["LTRIM", key, self.pick(&POSITIONS[..12]), self.pick(&POSITIONS[..12])],
            16 => {
                let mut words = vec!["LPOS", key, self.pick(&ELEMENTS)];
                for option in ["RANK", "COUNT", "MAXLEN"] {
                    if self.one_in(3) {
                        words.extend([option, self.pick(&COUNTS)]);
                    }
                }
                words
            }
            17 => vec!["LMOVE", key, self.pick(&LISTS), end, other_end],
            18 => vec!["RPOPLPUSH", key, self.pick(&LISTS)],
            19 => {
                let mut words = vec!["LMPOP", "2", key, self.pick(&LISTS), end];
                words.extend(self.options(&[&["COUNT", "2"], &["COUNT", "0"], &["COUNT"]]));
                words
            }
            _ => match self.below(5) {
                0 => vec!["BLPOP", key, self.pick(&LISTS), "0.001"],
                1 => vec!["BRPOP", key, self.pick(&["0.001", "x", "-1"])],
                2 => vec!["BLMOVE", key, self.pick(&LISTS), end, other_end, "0.001"],
                3 => vec!["BRPOPLPUSH", key, self.pick(&LISTS), "0.001"],
                _ => vec!["BLMPOP", "0.001", "1", key, end],
            },
        };
        if words[0].ends_with("PUSH") || words[0].ends_with("PUSHX") {
            let count = 1 + self.below(3);
            words.extend(self.elements(count));
        }
        command(&words)
    }

    /// Avoids cases where Redis's order is unspecified: sorting by strings of other keys that may be equal.
    pub(super) fn sort_command(&mut self) -> Command {
        let (name, key) =
            (self.pick(&["SORT", "SORT", "sort_ro"]), self.pick(&["l0", "l1", "s0", "z0", "k0"]));
        let mut words = vec![name, key];
        let by: &[&str] = if key.starts_with('l') { &["k*", "h*->f0", "nosort"] } else { &["k*", "h*->f0"] };
        match self.below(4) {
            0 => words.extend(["BY", self.pick(by)]),
            1 | 2 => words.push("ALPHA"),
            _ => {}
        }
        for get in ["#", "k*", "h*->f1", "k", "h*->"] {
            if self.one_in(8) {
                words.extend(["GET", get]);
            }
        }
        if self.one_in(3) {
            words.extend(["LIMIT", self.pick(&POSITIONS), self.pick(&COUNTS)]);
        }
        words.extend(self.options(&[&["DESC"], &["ASC"], &["desc"], &["BY"], &["STORE"]]));
        if self.one_in(4) {
            words.extend(["STORE", self.pick(&["l0", "l1"])]);
        }
        command(&words)
    }

    pub(super) fn set_command(&mut self) -> Command {
        let key = self.pick(&SETS);
        let mut words = match self.below(16) {
            0..=4 => vec!["SADD", key],
            5 | 6 => vec!["SREM", key],
            7 => vec!["SCARD", key],
            8 => vec!["SISMEMBER", key, self.pick(&ELEMENTS)],
            9 => vec!["SMISMEMBER", key],
            10 => vec!["SMEMBERS", key],
            11 => vec!["SMOVE", key, self.pick(&SETS), self.pick(&ELEMENTS)],
            12 => match self.below(4) {
                0 => vec!["SPOP", key, self.pick(&["0", "10000", "-1", "x"])],
                1 => vec!["SRANDMEMBER", key],
                2 => vec!["SSCAN", key, "0"],
                _ => vec!["SRANDMEMBER", key, self.pick(&["0", "10000", "x", "3", "-4"])],
            },
            13 => vec![self.pick(&["SUNION", "SINTER", "SDIFF"]), key, self.pick(&SETS)],
            14 => {
                let store = self.pick(&["SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE"]);
                vec![store, key, self.pick(&SETS), self.pick(&SETS)]
            }
            _ => {
                let mut words =
                    vec!["SINTERCARD", self.pick(&["1", "2", "2", "0", "x", "9"]), key, self.pick(&SETS)];
                words.extend(self.options(&[&["LIMIT", "1"], &["LIMIT", "-1"], &["LIMIT"]]));
                words
            }
        };
        if ["SADD", "SREM", "SMISMEMBER"].contains(&words[0]) {
            let count = 1 + self.below(3);
            words.extend(self.elements(count));
        }
        command(&words)
    }

    pub(super) fn sorted_set_command(&mut self) -> Command {
        let key = self.pick(&SORTED_SETS);
        let (score, member) = (self.pick(&SCORES), self.pick(&ELEMENTS));
        match self.below(22) {
            0..=5 => {
                let mut words = vec!["ZADD", key];
                for option in ["NX", "XX", "GT", "LT", "CH", "INCR"] {
                    if self.one_in(9) {
                        words.push(option);
                    }
                }
                for _ in 0..=self.below(3) {
                    words.extend([self.pick(&SCORES[..12]), self.pick(&ELEMENTS)]);
                }
                command(&words)
            }
            6 => command(&["ZADD", key, score, member]),
            7 => command(&["ZINCRBY", key, score, member]),
            8 => command(&["ZREM", key, member, self.pick(&ELEMENTS)]),
            9 => command(&[self.pick(&["ZSCORE", "ZRANK", "ZREVRANK"]), key, member]),
            10 => command(&["ZMSCORE", key, member, self.pick(&ELEMENTS)]),
            11 => command(&["ZCARD", key]),
            12 | 13 => self.range_command(key),
            14 => {
                let name = self.pick(&["ZCOUNT", "ZREMRANGEBYSCORE"]);
                command(&[name, key, self.pick(&BOUNDS), self.pick(&BOUNDS)])
            }
            15 => {
                let name = self.pick(&["ZLEXCOUNT", "ZREMRANGEBYLEX"]);
                // Use the key `lex`, because a lexicographical range is defined only if all scores are equal.
                command(&[name, "lex", self.pick(&MEMBER_BOUNDS), self.pick(&MEMBER_BOUNDS)])
            }
            16 => {
                let name = self.pick(&["ZADD", "ZADD", "ZREM"]);
                command(&if name == "ZADD" {
                    vec![name, "lex", "0", member]
                } else {
                    vec![name, "lex", member]
                })
            }
            17 => command(&["ZREMRANGEBYRANK", key, self.pick(&POSITIONS), self.pick(&POSITIONS)]),
            18 => {
                let mut words = vec![self.pick(&["ZPOPMIN", "ZPOPMAX"]), key];
                words.extend(self.options(&[&["2"], &["0"], &["-1"], &["x"]]));
                command(&words)
            }
            19 => match self.below(6) {
                0 => {
                    command(&["ZMPOP", "2", key, self.pick(&SORTED_SETS), self.pick(&["MIN", "MAX", "MID"])])
                }
                1 => command(&["BZPOPMIN", key, self.pick(&SORTED_SETS), "0.001"]),
                2 => command(&["BZPOPMAX", key, "0.001"]),
                3 => command(&["BZMPOP", "0.001", "1", key, "MIN", "COUNT", "2"]),
                4 => command(&["ZSCAN", key, "0"]),
                _ => command(&["ZRANDMEMBER", key, self.pick(&["0", "10000", "x", "3", "-4"])]),
            },
            _ => self.join_command(key),
        }
    }

    fn range_command(&mut self, key: &str) -> Command {
        let (rank, other) = (self.pick(&POSITIONS), self.pick(&POSITIONS));
        let (score, other_score) = (self.pick(&BOUNDS), self.pick(&BOUNDS));
        let (bound, other_bound) = (self.pick(&MEMBER_BOUNDS), self.pick(&MEMBER_BOUNDS));
        let limits: [&[&str]; 4] =
            [&["LIMIT", "1", "2"], &["LIMIT", "0", "-1"], &["LIMIT", "-1", "1"], &["LIMIT", "x", "1"]];
        let mut words = match self.below(9) {
            0 => vec!["ZRANGE", key, rank, other],
            1 => vec!["ZRANGE", key, rank, other, "REV"],
            2 => vec!["ZREVRANGE", key, rank, other],
            3 => vec!["ZRANGE", key, score, other_score, "BYSCORE"],
            4 => vec!["ZRANGE", key, score, other_score, "BYSCORE", "REV"],
            5 => vec![self.pick(&["ZRANGEBYSCORE", "ZREVRANGEBYSCORE"]), key, score, other_score],
            6 => vec!["ZRANGE", "lex", bound, other_bound, "BYLEX"],
            7 => vec![self.pick(&["ZRANGEBYLEX", "ZREVRANGEBYLEX"]), "lex", bound, other_bound],
            _ => vec!["ZRANGESTORE", self.pick(&SORTED_SETS), key, rank, other],
        };
        words.extend(self.options(&limits));
        words.extend(self.options(&[&["WITHSCORES"], &["withscores"], &["WITHOUT"]]));
        command(&words)
    }

    fn join_command(&mut self, key: &str) -> Command {
        let name = self.pick(&[
            "ZUNION",
            "ZINTER",
            "ZDIFF",
            "ZUNIONSTORE",
            "ZINTERSTORE",
            "ZDIFFSTORE",
            "ZINTERCARD",
        ]);
        let mut words = vec![name];
        if name.ends_with("STORE") {
            words.push(self.pick(&SORTED_SETS));
        }
        words.extend([self.pick(&["2", "2", "2", "1", "0", "x", "9"]), key, self.pick(&SORTED_SETS)]);
        if name == "ZINTERCARD" {
            words.extend(self.options(&[&["LIMIT", "1"], &["LIMIT", "-1"]]));
        } else {
            words.extend(self.options(&[
                &["WEIGHTS", "2", "0.5"],
                &["WEIGHTS", "1"],
                &["WEIGHTS", "inf", "x"],
            ]));
            words.extend(self.options(&[
                &["AGGREGATE", "MIN"],
                &["AGGREGATE", "MAX"],
                &["AGGREGATE", "AVG"],
            ]));
            words.extend(self.options(&[&["WITHSCORES"]]));
        }
        command(&words)
    }
}
