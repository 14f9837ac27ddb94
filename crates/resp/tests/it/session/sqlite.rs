//! Compares random conditions and joins on nulls and mixed types with SQL that states the same rules. Python's `sqlite3`
//! runs the SQL.

use std::io::Write as _;
use std::process::{Command, Stdio};

use mnemon_testkit::{Random, Seed, scaled};
use serde_json::Value;

use super::Node;
use crate::clients::skip;

/// Each value in JSON, and the SQLite types that it can be compared with. Blobs stand for booleans. SQLite reads the
/// large integers as floats, which represent these exactly.
const VALUES: [(&str, &str); 17] = [
    ("null", ""),
    ("-1", NUMBER),
    ("1", NUMBER),
    ("1.0", NUMBER),
    ("2.5", NUMBER),
    ("9223372036854775807", NUMBER),
    ("9223372036854775808", NUMBER),
    ("9223372036854775808.0", NUMBER),
    ("18446744073709551616", NUMBER),
    ("1e19", NUMBER),
    ("1e300", NUMBER),
    ("false", "'blob'"),
    ("true", "'blob'"),
    ("\"\"", "'text'"),
    ("\"1\"", "'text'"),
    ("\"nil\"", "'text'"),
    ("\"z\"", "'text'"),
];
const NUMBER: &str = "'integer','real'";
const ATTRIBUTES: [&str; 2] = ["a", "b"];
/// Each table has the same records, so a query gives the same result whichever it uses.
const TABLES: [(&str, &str); 4] = [
    ("plain", ""),
    ("indexed", "INDEX a,b"),
    ("composite", "KIND ordered_set INDEX a+b"),
    ("bag", "KIND bag INDEX b"),
];
const RECORDS: usize = 40;

/// The same request to both systems.
struct Both {
    mnemon: String,
    sql: String,
}

fn literal(json: &str) -> String {
    match json {
        "false" => "x'00'".to_owned(),
        "true" => "x'01'".to_owned(),
        _ => json.replace('"', "'"),
    }
}

/// Returns one of `VALUES`. Null is the most frequent.
fn value(random: &mut Random) -> &'static str {
    if random.chance(20) { "null" } else { random.pick(&VALUES).0 }
}

/// The SQL is never null, so that `NOT` is the complement.
fn test(random: &mut Random, alias: &str) -> Both {
    let (attribute, one, other) = (random.pick(&ATTRIBUTES), value(random), value(random));
    let column = format!("{alias}.{attribute}");
    let is = |json| format!("{column} IS {}", literal(json));
    let (operator, operand, sql) = match random.below(10) {
        0 => ("==", one.to_owned(), is(one)),
        1 => ("!=", one.to_owned(), format!("NOT {}", is(one))),
        2 => ("in", format!("[{one},{other}]"), format!("{} OR {}", is(one), is(other))),
        3 => ("exists", "true".to_owned(), format!("{column} IS NOT NULL")),
        _ => {
            let (operator, (json, types)) = (random.pick(&["<", "<=", ">", ">="]), random.pick(&VALUES[1..]));
            let sql = format!("typeof({column}) IN ({types}) AND {column} {operator} {}", literal(json));
            (operator, json.to_owned(), sql)
        }
    };
    Both { mnemon: format!(r#"{{"{attribute}":{{"{operator}":{operand}}}}}"#), sql: format!("({sql})") }
}

fn condition(random: &mut Random, alias: &str, depth: u32) -> Both {
    if depth == 0 || random.chance(40) {
        return test(random, alias);
    }
    let [one, other] = [(); 2].map(|()| condition(random, alias, depth - 1));
    match random.pick(&["and", "or", "not"]) {
        "not" => Both { mnemon: format!(r#"{{"$not":{}}}"#, one.mnemon), sql: format!("(NOT {})", one.sql) },
        word => Both {
            mnemon: format!(r#"{{"${word}":[{},{}]}}"#, one.mnemon, other.mnemon),
            sql: format!("({} {word} {})", one.sql, other.sql),
        },
    }
}

fn query(random: &mut Random) -> Both {
    let [(left, _), (right, _)] = [(); 2].map(|()| random.pick(&TABLES));
    let Both { mnemon, sql } = condition(random, "x", 2);
    if random.chance(60) {
        let sql = format!("SELECT id FROM t AS x WHERE {sql} ORDER BY id");
        return Both { mnemon: format!("T.MATCH {left} {mnemon}"), sql };
    }
    let equality =
        |random: &mut Random| format!("x.{}=y.{}", random.pick(&ATTRIBUTES), random.pick(&["id", "a", "b"]));
    let on = Vec::from_iter((0..1 + usize::from(random.chance(20))).map(|_| equality(random)));
    let filter = if random.chance(30) {
        condition(random, "y", 1)
    } else {
        Both { mnemon: "{}".into(), sql: "1".into() }
    };
    Both {
        mnemon: format!(
            "T.JOIN {left} AS x WHERE {mnemon} JOIN {right} AS y WHERE {} ON {} SELECT x.id,y.id ORDER x.b,x.id,y.id",
            filter.mnemon,
            on.join(",")
        ),
        // Booleans sort before strings.
        sql: format!(
            "SELECT x.id, y.id FROM t AS x JOIN t AS y ON {} WHERE {sql} AND {} \
             ORDER BY typeof(x.b) = 'text', x.b, x.id, y.id",
            on.join(" AND "),
            filter.sql
        ),
    }
}

/// Returns the rows of each statement.
fn run_in_sqlite<'s>(statements: impl Iterator<Item = &'s str>) -> Vec<Vec<Vec<i64>>> {
    let mut python = Command::new("python3");
    python.args(["-c", include_str!("sqlite.py")]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = python.spawn().unwrap();
    child.stdin.take().unwrap().write_all(Vec::from_iter(statements).join("\n").as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn ids(row: &str) -> Vec<i64> {
    let row: Value = serde_json::from_str(row).unwrap();
    ["id", "x.id", "y.id"].iter().filter_map(|name| row[name].as_i64()).collect()
}

#[test]
fn conditions_and_joins_agree_with_sqlite() {
    let probe = Command::new("python3").args(["-c", "import sqlite3"]).output();
    if !probe.as_ref().is_ok_and(|output| output.status.success()) {
        return skip("sqlite3 for Python", &format!("{probe:?}"));
    }
    let seed = Seed::of("conditions_and_joins_agree_with_sqlite");
    for round in 0..scaled(1, 40) {
        let (mut client, mut random) = (Node::new().client(), seed.random(round));
        let records = Vec::from_iter((0..RECORDS).map(|id| (id, value(&mut random), value(&mut random))));
        for (table, options) in TABLES {
            client.set_up(&[&format!("T.CREATE {table} ATTRS id,a,b {options}")]);
            for (id, a, b) in &records {
                client.set_up(&[&format!("T.WRITE {table} [{id},{a},{b}]")]);
            }
        }
        let rows = records.iter().map(|(id, a, b)| format!("({id},{},{})", literal(a), literal(b)));
        // Columns without a type keep the types of their values.
        let set_up = [
            "CREATE TABLE t (id, a, b)",
            &format!("INSERT INTO t VALUES {}", Vec::from_iter(rows).join(",")),
        ];
        let queries = Vec::from_iter((0..300).map(|_| query(&mut random)));
        let results = run_in_sqlite(set_up.into_iter().chain(queries.iter().map(|query| query.sql.as_str())));
        assert_eq!(results.len(), set_up.len() + queries.len());
        for (Both { mnemon, sql }, expected) in queries.iter().zip(&results[set_up.len()..]) {
            let mut found = Vec::from_iter(client.strings(mnemon).iter().map(|row| ids(row)));
            if mnemon.starts_with("T.MATCH") {
                found.sort_unstable();
            }
            assert_eq!(&found, expected, "{mnemon}\n{sql}\n{records:?}");
        }
    }
}
