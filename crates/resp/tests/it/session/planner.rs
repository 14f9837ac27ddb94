//! The planner's choices, and that they do not change a result.

use mnemon_table::join::{AttributeRef, Expression, Function, Join, SortKey};
use mnemon_table::query::Query;
use mnemon_testkit::{Random, Seed, scaled};

use super::{Client, Node, runtime};

/// Values that an index sorts otherwise than a join does. No two are equal.
const RARE: [&str; 7] = ["null", "null", "true", "\"a\"", "9223372036854775809", "1e300", "2.5"];
const ATTRIBUTES: [&str; 4] = ["id", "a", "b", "c"];
/// Each has the same records. The first has no index, and so is scanned.
const TABLES: [(&str, &str); 4] = [
    ("plain", ""),
    ("hashed", "INDEX a,b,c"),
    ("ordered", "KIND ordered_set INDEX a,b,c"),
    ("composite", "KIND ordered_set INDEX a+b,c+a"),
];
/// More than the planner's first two trials read.
const RECORDS: u64 = 700;

fn value(random: &mut Random, attribute: &str) -> String {
    match attribute {
        "a" if random.chance(3) => random.pick(&RARE).to_owned(),
        "c" if random.chance(20) => "null".to_owned(),
        "a" => random.below(5).to_string(),
        _ => random.below(RECORDS).to_string(),
    }
}

fn condition(random: &mut Random, depth: u32) -> String {
    let attribute = random.pick(&ATTRIBUTES);
    let bound = random.below(if attribute == "a" { 5 } else { RECORDS });
    let mut list = |most: u64, item: &dyn Fn(&mut Random) -> String| {
        Vec::from_iter((0..random.within(2..=most)).map(|_| item(random))).join(",")
    };
    match (bound + u64::from(depth)) % if depth == 0 { 4 } else { 8 } {
        0 => format!(r#"{{"{attribute}":{}}}"#, value(random, attribute)),
        1 => format!(r#"{{"{attribute}":{{"in":[{}]}}}}"#, list(40, &|random| value(random, attribute))),
        2 | 3 => format!(r#"{{"{attribute}":{{"{}":{bound}}}}}"#, random.pick(&["<", ">=", "!="])),
        4 => format!(r#"{{"$and":[{}]}}"#, list(2, &|random| condition(random, depth - 1))),
        _ => format!(r#"{{"$or":[{}]}}"#, list(3, &|random| condition(random, depth - 1))),
    }
}

/// A join of the table `@` whose result has only one correct form.
fn join(random: &mut Random) -> String {
    let (mut text, tables) = (String::new(), random.pick(&[1, 1, 2, 3]));
    for table in 0..tables {
        text += &format!(" {} @ AS t{table}", if table == 0 { "T.JOIN" } else { "JOIN" });
        if table > 0 {
            let [own, other] = [0, 1].map(|_| random.pick(&["id", "b", "c"]));
            text += &format!(" ON t{table}.{own}=t{}.{other}", random.below(table));
        }
        if random.chance(50) {
            text += &format!(" WHERE {}", condition(random, 2));
        }
    }
    let table = random.below(tables);
    let mut columns = Vec::from_iter(ATTRIBUTES.map(|attribute| format!("t{table}.{attribute}")));
    let columns =
        Vec::from_iter((0..random.within(1..=2)).map(|_| columns.remove(random.index(columns.len()))));
    if random.chance(30) {
        let extremes = columns.iter().map(|column| format!("{}({column})", random.pick(&["min", "max"])));
        let extremes = Vec::from_iter(extremes).join(",");
        return format!("{text} SELECT {}", random.pick(&[&*extremes, &*extremes, "count(*)"]));
    }
    let order =
        Vec::from_iter(columns.iter().map(|column| format!("{}{column}", random.pick(&["", "-"])))).join(",");
    format!(
        "{text} SELECT {} ORDER {order} LIMIT {}",
        columns.join(","),
        random.pick(&[1, 3, 10, 100, 2_000])
    )
}

fn sorted(mut rows: Vec<String>) -> Vec<String> {
    rows.sort();
    rows
}

#[test]
fn random_queries_return_what_a_scan_returns() {
    let seed = Seed::of("planner");
    let (mut random, mut client) = (seed.random(0), Node::new().client());
    let records = (0..RECORDS).map(|id| {
        ["a", "b", "c"]
            .map(|of| value(&mut random, of))
            .iter()
            .fold(id.to_string(), |text, value| text + "," + value)
    });
    let records = Vec::from_iter(records);
    for (table, options) in TABLES {
        client.set_up(&[&format!("T.CREATE {table} ATTRS id,a,b,c {options}")]);
        records.iter().for_each(|record| client.set_up(&[&format!("T.WRITE {table} [{record}]")]));
    }
    for _ in 0..scaled(100, 5_000) {
        let (condition, join, limit) =
            (condition(&mut random, 2), join(&mut random), random.pick(&[1, 20, 200]));
        let joined = client.say(&join.replace('@', "plain"));
        assert!(joined.starts_with('*'), "{join}: {joined}");
        let all = sorted(client.strings(&format!("T.MATCH plain {condition}")));
        for (table, _) in &TABLES[1..] {
            assert_eq!(client.say(&join.replace('@', table)), joined, "{table}: {join}");
            let found = client.strings(&format!("T.MATCH {table} {condition}"));
            let first = client.strings(&format!("T.MATCH {table} {condition} LIMIT {limit}"));
            assert_eq!(first.len(), limit.min(all.len()), "{table}: {condition}");
            let is_first = if *table == "hashed" {
                first.iter().all(|row| all.contains(row))
            } else {
                found.starts_with(&first)
            };
            assert!(is_first, "{table}: {condition} LIMIT {limit}");
            assert_eq!(sorted(found), all, "{table}: {condition}");
        }
    }
}

/// A node with ten times as many orders as users.
fn shop(users: u32) -> (Node, Client) {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&[
        "T.CREATE users ATTRS id,name INDEX name",
        "T.CREATE orders ATTRS id,user,total,paid INDEX user,total,paid+total",
    ]);
    for id in 0..users {
        client.set_up(&[&format!("T.WRITE users [{id},\"user{id}\"]")]);
    }
    for id in 0..users * 10 {
        client.set_up(&[&format!("T.WRITE orders [{id},{},{},true]", id % users, id * 7 % (users * 10))]);
    }
    (node, client)
}

#[test]
fn explain_shows_each_choice() {
    let (_node, mut client) = shop(40);
    client.set_up(&["T.CREATE notes ATTRS id,user"]);
    let sales = "orders JOIN users ON orders.user=users.id";
    let paid_sales = r#"orders WHERE {"paid":true} JOIN users ON orders.user=users.id"#;
    for (query, expected) in [
        (r#"orders {"$or":[{"user":1},{"total":2}]}"#.to_owned(), "union user total"),
        (r#"orders {"$or":[{"user":1},{"id":{"!=":2}}]}"#.to_owned(), "scan"),
        ("orders SELECT count(*)".to_owned(), "orders outer count"),
        ("orders SELECT max(orders.total)".to_owned(), "orders outer total"),
        ("orders ORDER -orders.paid LIMIT 3".to_owned(), "orders outer paid+total"),
        (sales.to_owned(), "orders outer scan users lookup keys"),
        (format!("{sales} ORDER users.name LIMIT 3"), "users outer name orders lookup user"),
        (format!(r#"{paid_sales} WHERE {{"name":"user7"}}"#), "users outer name orders lookup user"),
        // From its second table, this join would have to hold the first in memory.
        (
            r#"notes JOIN users ON notes.user=users.id WHERE {"id":7}"#.to_owned(),
            "notes outer scan users hash keys",
        ),
    ] {
        let reply = client.say(&format!("T.EXPLAIN {query}"));
        let is_label = |word: &&str| ["table", "method", "access", "index", "partitions"].contains(word);
        let words =
            reply.split_whitespace().filter(|word| !word.starts_with(['*', '$', ':']) && !is_label(word));
        assert_eq!(Vec::from_iter(words).join(" "), expected, "{query}");
    }
}

/// The bytes that some queries allocate. A walk allocates for each row that it visits.
fn allocations(users: u32) -> Vec<u64> {
    let (node, _) = shop(users);
    let (orders, runtime) = (node.catalog.get("orders").unwrap(), runtime());
    let total = || AttributeRef { input: 0, name: "total".to_owned(), typing: None };
    let extremes = [Function::Min, Function::Max].map(|function| Expression::Aggregate(function, total()));
    let queries = [
        ("{}", vec![Expression::Count], false),
        ("{}", extremes.to_vec(), false),
        ("{}", Vec::new(), true),
        (r#"{"paid":true}"#, Vec::new(), true),
        (r#"{"user":{">":1}}"#, Vec::new(), true),
        (r#"{"$or":[{"user":1},{"total":2}]}"#, Vec::new(), false),
        (r#"{"total":{"in":[1,3,5,7,9,11,13,15,17,19,21,23,25,27,29,31,33,99999]}}"#, Vec::new(), false),
    ];
    let measure = |(condition, columns, is_sorted): (&str, Vec<Expression>, bool)| {
        let mut join = Join::new(orders.clone());
        join.inputs[0].filters.push(Query::from_json(condition.as_bytes(), &orders.schema()).unwrap());
        join.order
            .extend(is_sorted.then(|| SortKey { by: Expression::Attribute(total()), is_descending: true }));
        (join.columns, join.limit) = (columns, is_sorted.then_some(10));
        let run = || runtime.block_on(join.open(None).unwrap().collect(|(): &mut (), _| Ok(()))).unwrap();
        allocation_counter::measure(run).bytes_total
    };
    queries.map(measure).into()
}

#[test]
fn queries_that_return_little_do_not_read_more_of_a_larger_table() {
    let [small, large] = [40, 400].map(allocations);
    assert!(small.iter().zip(&large).all(|(small, large)| *large < small + 8_192), "{small:?} {large:?}");
}
