//! Round trips of tables through text.

use std::sync::Arc;

use mnemon_backup::BackupError;
use mnemon_backup::text::{Export, TextFormat, TextOptions, import};
use mnemon_store::collection::{Group, Hash, Pending, Stream, StreamId};
use mnemon_store::{Collection, Expiry, Op, Value, When};
use mnemon_table::schema::{AttributeType, Kind, Schema};
use mnemon_table::{Catalog, State, Table};
use mnemon_term::{Atom, Record, Term};
use proptest::prelude::*;

use crate::{catalog, people, rows, write};

const TYPES: [AttributeType; 11] = [
    AttributeType::Any,
    AttributeType::Int,
    AttributeType::Float,
    AttributeType::Number,
    AttributeType::Binary,
    AttributeType::String,
    AttributeType::Atom,
    AttributeType::Bool,
    AttributeType::List,
    AttributeType::Map,
    AttributeType::Tuple,
];

fn text() -> impl Strategy<Value = String> {
    // Characters that are special in CSV and JSON, and arbitrary ones.
    prop_oneof![
        "[\",\\\\{}\\[\\]\n\r 0-9.eE+-]{0,6}",
        "\\PC{0,8}",
        Just("null".to_owned()),
        Just("true".to_owned())
    ]
}

fn atom() -> impl Strategy<Value = Term> {
    text().prop_map(|name| Atom::new(name).map_or(Term::nil(), Term::Atom))
}

fn term() -> impl Strategy<Value = Term> {
    let leaf = prop_oneof![
        any::<i64>().prop_map(Term::from),
        any::<f64>().prop_filter_map("a number", |number| Term::float(number).ok()),
        text().prop_map(|text| Term::from(text.as_str())),
        prop::collection::vec(any::<u8>(), 0..8).prop_map(Term::from),
        atom(),
        any::<bool>().prop_map(Term::from),
        Just(Term::nil()),
    ];
    leaf.prop_recursive(3, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Term::list),
            prop::collection::vec(inner.clone(), 0..4).prop_map(Term::tuple),
            prop::collection::vec((inner.clone(), inner), 0..4).prop_map(Term::map),
        ]
    })
}

/// A term that an attribute of this type accepts, or nil.
fn term_of(takes: AttributeType) -> BoxedStrategy<Term> {
    let own = match takes {
        AttributeType::Int => any::<i64>().prop_map(Term::from).boxed(),
        AttributeType::Float => {
            any::<f64>().prop_filter_map("a number", |number| Term::float(number).ok()).boxed()
        }
        AttributeType::Binary => prop_oneof![
            text().prop_map(|text| Term::from(text.as_str())),
            prop::collection::vec(any::<u8>(), 0..8).prop_map(Term::from)
        ]
        .boxed(),
        AttributeType::String => text().prop_map(|text| Term::from(text.as_str())).boxed(),
        AttributeType::Atom => atom().boxed(),
        AttributeType::Bool => any::<bool>().prop_map(Term::from).boxed(),
        AttributeType::List => prop::collection::vec(term(), 0..3).prop_map(Term::list).boxed(),
        AttributeType::Map => prop::collection::vec((term(), term()), 0..3).prop_map(Term::map).boxed(),
        AttributeType::Tuple => prop::collection::vec(term(), 0..3).prop_map(Term::tuple).boxed(),
        _ => term().boxed(),
    };
    let fits = move |term: &Term| takes.admits(term.view());
    prop_oneof![8 => own.prop_filter("of the type", fits), 1 => Just(Term::nil())].boxed()
}

pub(crate) async fn exported(catalog: &Catalog, name: &str, options: impl Into<TextOptions>) -> Vec<u8> {
    let mut out = Vec::new();
    Export::open(catalog, name).await.unwrap().write(options, &mut out).unwrap();
    out
}

/// CSV with only the attributes.
const BARE: TextOptions = TextOptions { format: TextFormat::Csv, omits_expiry: true, is_plain: true };

async fn round_trip(kind: Kind, records: &[(Term, Vec<Term>)]) {
    let catalog = catalog();
    let builder = Schema::builder("t").kind(kind).attribute("k", AttributeType::Any);
    let named = |number: usize| format!("a{number}");
    let builder = TYPES
        .iter()
        .enumerate()
        .fold(builder, |builder, (number, takes)| builder.attribute(named(number), *takes));
    let table = catalog.admin().create(builder.build().unwrap()).await.unwrap();
    for (key, terms) in records {
        let terms: Vec<&Term> = std::iter::once(key).chain(terms).collect();
        table.write(Record::new(terms).unwrap().as_ref()).await.unwrap();
    }
    let before = rows(&table);
    let count = table.fold(0, |count, _| count + 1).await.unwrap();
    for format in [TextFormat::Jsonl, TextFormat::Csv] {
        let text = exported(&catalog, "t", format).await;
        table.clear().await.unwrap();
        let brought = import(&catalog, &table, format, &text[..]).await;
        assert!(
            matches!(brought, Ok(found) if found == count),
            "{brought:?} of {count}: {}",
            String::from_utf8_lossy(&text)
        );
        assert_eq!(rows(&table), before, "{}", String::from_utf8_lossy(&text));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn export_and_import_round_trip_all_types(
        kind in prop_oneof![Just(Kind::Set), Just(Kind::OrderedSet), Just(Kind::Bag)],
        records in prop::collection::vec((term(), TYPES.map(term_of).to_vec()), 1..6),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(round_trip(kind, &records));
    }
}

async fn people_table() -> (Arc<Catalog>, Arc<Table>) {
    let catalog = catalog();
    let table = catalog.admin().create(people(Kind::Set)).await.unwrap();
    (catalog, table)
}

#[tokio::test]
async fn an_error_names_its_line_and_earlier_lines_are_imported() {
    let (catalog, table) = people_table().await;
    let many: String = (0..600).map(|id| format!("{{\"id\":{id}}}\n")).collect();
    let cases = [
        (TextFormat::Jsonl, format!("{many}\n{{\"id\":"), 602, 600),
        (TextFormat::Jsonl, format!("{many}{{\"id\":\"x\"}}\n{{\"id\":7000}}"), 601, 600),
        (TextFormat::Jsonl, "{\"id\":1,\"nmae\":2}".to_owned(), 1, 0),
        (TextFormat::Csv, "id,nmae\n1,2\n".to_owned(), 1, 0),
        (TextFormat::Csv, "name\nAda\n".to_owned(), 1, 0),
        (TextFormat::Csv, "id,id\n1,2\n".to_owned(), 1, 0),
        (TextFormat::Csv, "id,name\n1,\"two\nlines\"\nx,y\n".to_owned(), 4, 1),
        (TextFormat::Csv, "id,name\n1,a\n2\n".to_owned(), 3, 1),
        (TextFormat::Csv, "id,name\n1,a\n,b\n".to_owned(), 3, 1),
    ];
    for (format, text, line, there) in cases {
        table.clear().await.unwrap();
        let refused = import(&catalog, &table, format, text.as_bytes()).await;
        let found = match &refused {
            Err(BackupError::Line { line, .. }) => *line,
            other => panic!("{text:?}: {other:?}"),
        };
        assert_eq!((found, table.local().unwrap().size()), (line, there), "{text:?}: {refused:?}");
    }
}

#[tokio::test]
async fn columns_may_come_in_any_order_and_missing_ones_are_nil() {
    let (catalog, table) = people_table().await;
    let text = "\u{feff}name,id\r\nAda,1\r\n\"\",2\r\n";
    assert_eq!(import(&catalog, &table, TextFormat::Csv, text.as_bytes()).await.unwrap(), 2);
    assert_eq!(import(&catalog, &table, TextFormat::Csv, &b"id\n3\n"[..]).await.unwrap(), 1);
    assert_eq!(import(&catalog, &table, TextFormat::Csv, &b""[..]).await.unwrap(), 0);
    let out = String::from_utf8(exported(&catalog, "people", BARE).await).unwrap();
    let mut lines: Vec<&str> = out.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["1,Ada", "2,", "3,", "id,name"]);
    write(&table, &[Term::from(4), Term::from("")]).await;
    assert!(String::from_utf8_lossy(&exported(&catalog, "people", BARE).await).contains("4,\"\"\"\"\"\"\n"));
}

/// A truncated file can end inside quotes. The partial record must not be imported.
#[tokio::test]
async fn an_unclosed_quote_is_rejected_and_earlier_lines_are_imported() {
    let whole = "id,name\n1,\"a, b\"\n2,\"c, \"\"d\"\"\"\n";
    for (text, line, there) in [
        ("id,name\n1,\"a, b\"\n2,\"c, ", "line 3", 1),
        ("id,name\n1,\"a, b\"\n2,\"c, \"\"d", "line 3", 1),
        ("id,name\n1,\"abc\n2,x\n3,y\n", "line 2", 0),
    ] {
        let (catalog, table) = people_table().await;
        let message =
            import(&catalog, &table, TextFormat::Csv, text.as_bytes()).await.unwrap_err().to_string();
        assert!(message.contains(line) && message.contains("quote"), "{message}");
        assert_eq!(table.local().unwrap().size(), there, "{text:?}");
    }
    let (catalog, table) = people_table().await;
    assert_eq!(import(&catalog, &table, TextFormat::Csv, whole.as_bytes()).await.unwrap(), 2);
    // Many quotes, spanning more than one read buffer.
    let many: String = (10..4_000).map(|id| format!("{id},\"a \"\"{id}\"\"\"\n")).collect();
    assert_eq!(
        import(&catalog, &table, TextFormat::Csv, format!("id,name\n{many}").as_bytes()).await.unwrap(),
        3_990
    );
}

/// Arbitrary bytes, mostly text.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        text().prop_map(String::into_bytes),
        prop::collection::vec(any::<u8>(), 0..6),
        any::<i32>().prop_map(|number| number.to_string().into_bytes()),
        Just(b"$binary".to_vec()),
        Just(b"{\"$binary\":\"/w==\"}".to_vec()),
    ]
}

#[derive(Clone, Debug)]
enum Stored {
    Text(Vec<u8>),
    Hash(Vec<(Vec<u8>, Vec<u8>)>),
    List(Vec<Vec<u8>>),
    Set(Vec<Vec<u8>>),
    SortedSet(Vec<(Vec<u8>, f64)>),
    Stream(Vec<(u8, Vec<u8>)>),
}

fn score() -> impl Strategy<Value = f64> {
    prop_oneof![prop::num::f64::NORMAL, Just(0.0), Just(7.0), Just(f64::INFINITY), Just(f64::NEG_INFINITY)]
}

fn stored() -> impl Strategy<Value = Stored> {
    prop_oneof![
        bytes().prop_map(Stored::Text),
        prop::collection::vec((bytes(), bytes()), 1..200).prop_map(Stored::Hash),
        prop::collection::vec(bytes(), 1..9).prop_map(Stored::List),
        prop::collection::vec(bytes(), 1..200).prop_map(Stored::Set),
        prop::collection::vec((bytes(), score()), 1..9).prop_map(Stored::SortedSet),
        prop::collection::vec((any::<u8>(), bytes()), 0..9).prop_map(Stored::Stream),
    ]
}

/// The contents of a database: keys, values and expiry times.
fn values(table: &Table) -> Vec<String> {
    let mut all = Vec::new();
    table
        .scan_each(State::Present, 0, &mut |row| {
            let value = match row.value() {
                Value::Collection(ref value) if let Collection::Hash(hash) = &**value => {
                    let mut fields: Vec<_> =
                        hash.iter().map(|of| (of.field().to_vec(), of.value().to_vec())).collect();
                    fields.sort();
                    format!("{fields:?}")
                }
                Value::Collection(ref value) if let Collection::Set(set) = &**value => {
                    let mut members: Vec<_> = set.iter().collect();
                    members.sort();
                    format!("set {members:?}")
                }
                other => format!("{other:?}"),
            };
            all.push(format!("{:?} {value} {:?}", row.key(), row.expires_at()));
            true
        })
        .unwrap();
    all.sort();
    all
}

async fn database_round_trip(entries: &[(Vec<u8>, Stored, Option<u64>)]) {
    let catalog = catalog();
    let table = catalog.database(3).clone();
    for (key, stored, ttl_ms) in entries {
        let expiry = ttl_ms.map_or(Expiry::Never, |ttl_ms| Expiry::At(catalog.now_ms() + ttl_ms));
        let key = key.clone().into();
        let op = match stored {
            Stored::Text(body) => {
                Op::Put { key, body: body.clone().into(), expiry, when: When::Always, over_bytes_only: false }
            }
            Stored::List(elements) => {
                let list = elements.iter().map(Vec::as_slice).collect();
                Op::PutCollection { key, collection: Arc::new(Collection::List(list)), expiry }
            }
            Stored::Stream(entries) => {
                let mut stream = Stream::default();
                for (ms, value) in entries {
                    stream.push(StreamId { ms: (*ms).into(), sequence: 7 }, &[b"f", value]);
                }
                let last = stream.facts().last;
                let mut group = Group::after(last);
                if entries.len() % 2 == 1 {
                    let consumer = group.touch_consumer(b"w\xFF", 5);
                    group.put_pending(last, Pending { consumer, given_ms: 4, count: 2 });
                    stream.put_group(b"workers", group);
                }
                if entries.len() % 3 == 1 {
                    stream.remove(last);
                }
                Op::PutCollection { key, collection: Arc::new(Collection::Stream(stream)), expiry }
            }
            Stored::Set(members) => {
                let set = members.iter().map(Vec::as_slice).collect();
                Op::PutCollection { key, collection: Arc::new(Collection::Set(set)), expiry }
            }
            Stored::SortedSet(members) => {
                let set = members.iter().map(|(member, score)| (&**member, *score)).collect();
                Op::PutCollection { key, collection: Arc::new(Collection::SortedSet(set)), expiry }
            }
            Stored::Hash(fields) => {
                let mut hash = Hash::default();
                for (field, value) in fields {
                    hash.insert(field, value);
                }
                Op::PutCollection { key, collection: Arc::new(Collection::Hash(hash)), expiry }
            }
        };
        table.submit_all(vec![op]).await.unwrap();
    }
    let before = values(&table);
    for format in [TextFormat::Jsonl, TextFormat::Csv] {
        let text = exported(&catalog, "db3", format).await;
        table.submit_all(vec![Op::Clear]).await.unwrap();
        let brought = import(&catalog, &table, format, &text[..]).await;
        assert_eq!(brought.unwrap(), before.len() as u64, "{}", String::from_utf8_lossy(&text));
        assert_eq!(values(&table), before, "{}", String::from_utf8_lossy(&text));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn a_database_round_trips_with_collections_and_expiry(
        entries in prop::collection::vec((bytes(), stored(), prop::option::of(1_000u64..1_000_000)), 0..8),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(database_round_trip(&entries));
    }
}

#[tokio::test]
async fn exported_expiry_times_are_imported() {
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let catalog = catalog();
        let schema = people(kind).alter().ttl_ms(5_000).build().unwrap();
        let table = catalog.admin().create(schema).await.unwrap();
        let now_ms = catalog.now_ms();
        let record = |id: i64| Record::new(&[Term::from(id), Term::from("x")]).unwrap();
        let all: Vec<Record> = (0..3).map(record).collect();
        let expiries = [Some(Expiry::Never), Some(Expiry::At(now_ms + 77)), None];
        let each: Vec<_> = all.iter().map(Record::as_ref).zip(expiries).collect();
        let times = |table: &Table| {
            let of =
                |id: i64| table.local().unwrap().get(&table.key_bytes(&Term::from(id))).unwrap().unwrap();
            (0..3).map(|id| of(id).expires_at()).collect::<Vec<_>>()
        };
        for format in [TextFormat::Jsonl, TextFormat::Csv] {
            table.clear().await.unwrap();
            table.write_each(&each).await.unwrap();
            let before = times(&table);
            assert_eq!(before, [None, Some(now_ms + 77), Some(now_ms + 5_000)]);
            let text = exported(&catalog, "people", format).await;
            let silent =
                exported(&catalog, "people", TextOptions { omits_expiry: true, ..format.into() }).await;
            table.clear().await.unwrap();
            import(&catalog, &table, format, &text[..]).await.unwrap();
            assert_eq!(times(&table), before, "{}", String::from_utf8_lossy(&text));
            // Without an expiry in the text, the table's default TTL applies.
            table.clear().await.unwrap();
            import(&catalog, &table, format, &silent[..]).await.unwrap();
            assert_eq!(times(&table), [Some(now_ms + 5_000); 3], "{}", String::from_utf8_lossy(&silent));
        }
        let past = format!("{{\"id\":9,\"$expires_at\":{}}}\n", now_ms - 1);
        import(&catalog, &table, TextFormat::Jsonl, past.as_bytes()).await.unwrap();
        assert!(table.read(&Term::from(9)).await.unwrap().is_none(), "its time has passed");
        for bad in ["\"soon\"", "-1", "1.5", "[]"] {
            let text = format!("{{\"id\":9,\"$expires_at\":{bad}}}\n");
            let refused = import(&catalog, &table, TextFormat::Jsonl, text.as_bytes()).await;
            assert!(matches!(refused, Err(BackupError::Line { line: 1, .. })), "{bad}: {refused:?}");
        }
    }
}

#[tokio::test]
async fn an_invalid_database_value_reports_its_line() {
    let catalog = catalog();
    let table = catalog.database(1);
    let good = "{\"key\":\"a\",\"value\":5}\n";
    for bad in ["{\"key\":\"b\"}", "{\"key\":\"b\",\"value\":[[1]]}", "{\"key\":\"b\",\"value\":{}}"] {
        let refused = import(&catalog, table, TextFormat::Jsonl, format!("{good}{bad}\n").as_bytes()).await;
        assert!(matches!(refused, Err(BackupError::Line { line: 2, .. })), "{bad}: {refused:?}");
        assert_eq!(values(table).len(), 1, "what stands before is there");
    }
    let text = exported(&catalog, "db1", BARE).await;
    assert_eq!(String::from_utf8_lossy(&text), "key,value\na,5\n");
}
