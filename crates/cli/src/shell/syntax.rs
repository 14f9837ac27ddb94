//! The syntax of the table commands, for which `COMMAND DOCS` has only a summary.

/// All table commands that take arguments.
const COMMANDS: &[&str] = &[
    "T.ACCESS table rw|ro",
    "T.ACK table consumer from to",
    "T.ADDINDEX table attribute[+attribute...] [UNIQUE]",
    "T.BACKUP [THISNODE] [ALLOWPARTIAL] [name [table ...]]",
    "T.BOUNDS table [MAXENTRIES n|none] [MAXBYTES n|none]",
    "T.CANCEL table",
    "T.CLEAR table",
    "T.CONFLICTS table",
    "T.CONSUMER table name SNAPSHOT|NOW|cursor|DELETE",
    "T.COPY ADD|DROP|MOVE|STORAGE table node [node-to-move-to | ram|disc|disc_only]",
    "T.COUNTER table key attribute increment",
    "T.CREATE name [KIND set|ordered_set|bag] [ATTRS name[:type],...] [INDEX name,...] [UNIQUE name,...] \
     [TTL ms] [MAXENTRIES n] \
     [MAXBYTES n] [ACCESS rw|ro] [STORAGE ram|disc|disc_only] [DURABILITY commit|interval:MS|none] \
     [LOADORDER n] [ANNOTATION text] [COPIES all|N|node[:storage],...|local] [PARTITIONS n] [CONSISTENCY strong|eventual]",
    "T.DELETE table key [key ...]",
    "T.DELETEOBJECT table record [record ...]",
    "T.DELINDEX table attribute",
    "T.DROP table",
    "T.FEED table (SNAPSHOT | NOW | cursor | CONSUMER name) [COUNT n] [BLOCK ms]",
    "T.HISTORY table [OFF] [KEEP time] [BYTES size]",
    "T.HISTORYINFO table",
    "T.INDEXREAD table attribute value",
    "T.INFO table",
    "T.JOIN table [AS name] [WHERE condition] [JOIN table [AS name] ON a.x=b.y,... [WHERE condition] ...] \
     [SELECT column,...] [ORDER column,...] [LIMIT n]",
    "T.MATCH table condition [LIMIT n] [REV]",
    "T.EXPLAIN table condition [LIMIT n] [REV]",
    "T.PLACE table (COPIES all|N|node[:storage],... | CONSISTENCY eventual | \
     PARTITIONS n COPIES n [STORAGE ram|disc|disc_only] [CONSISTENCY strong|eventual])",
    "T.PROTECT table on|off",
    "T.RANGE table [FROM key] [TO key] [LIMIT n] [REV]",
    "T.READ table key [key ...]",
    "T.STORAGE table ram|disc|disc_only [DURABILITY commit|interval:MS|none]",
    "T.SUBSCRIBE table [DETAILED]",
    "T.TRANSFORM table ATTRS name[:type],... [INDEX name,...] [RENAME old:new,...] [DROP name,...] [DEFAULTS json-object]",
    "T.TTL table ms|none",
    "T.UNSUBSCRIBE [table ...]",
    "T.VERSIONS table key [COUNT n]",
    "T.WAIT timeout-ms table [table ...]",
    "T.WRITE table record [NX] [TTL ms | KEEPTTL]",
];

/// The arguments of a command; a group in brackets counts as one.
pub(super) fn arguments(command: &str) -> Option<Vec<String>> {
    let mut known = COMMANDS.iter().filter_map(|line| line.split_once(' '));
    let (_, syntax) = known.find(|(name, _)| name.eq_ignore_ascii_case(command))?;
    let mut depth = 0;
    let is_between = |sign: char| {
        depth += i32::from("[(".contains(sign)) - i32::from("])".contains(sign));
        sign == ' ' && depth == 0
    };
    Some(syntax.split(is_between).map(str::to_owned).collect())
}
