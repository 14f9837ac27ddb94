//! A write keeps the fields of nested structs that its type does not know, and nothing else. Otherwise it is refused.

use std::collections::{BTreeMap, BTreeSet};

use mnemon::{Error, Node, Table};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cluster::{cluster, start_member, stop};
use crate::placements::{EVENTUAL, STRONG, define};

#[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Item {
    id: u8,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Card { number: u8 },
    Voucher { number: u8 },
    Cheque { note: String },
    Cash,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Home(Item),
    Work(Item),
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number { id: u8 },
    Text { id: String },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Strict {
    id: u8,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Profile {
    #[serde(alias = "nick", skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    list: Vec<Item>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    map: BTreeMap<String, Item>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payment: Option<Tagged>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<Adjacent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reference: Option<Untagged>,
    #[serde(skip_serializing_if = "Option::is_none")]
    strict: Option<Strict>,
    #[serde(skip_serializing_if = "is_default")]
    settings: Item,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    set: BTreeSet<Item>,
}

/// The table as a newer program sees it, and as this one does.
struct Versions(Table<(u8, Value)>, Table<(u8, Profile)>);

impl Versions {
    async fn open(node: &Node, placement: &str) -> Self {
        Self(define(node, placement).await.unwrap(), define(node, placement).await.unwrap())
    }

    /// Returns the result, or null if the write is refused and has no effect.
    async fn overwrite(&self, stored: &Value, written: &Value) -> Value {
        self.0.write(&(1, stored.clone())).await.unwrap();
        let outcome = self.1.write(&(1, Profile::deserialize(written).unwrap())).await;
        let result = self.0.read(&1).await.unwrap().unwrap().1;
        let Err(refusal) = outcome else { return result };
        assert!(matches!(refusal, Error::BadSchema(_)) && result == *stored, "{refusal:?}: {result}");
        Value::Null
    }
}

/// Each case has the stored value, the written one and the result.
async fn check(cases: Value) {
    let node = Node::builder().start().await.unwrap();
    let versions = Versions::open(&node, "local").await;
    for case in cases.as_array().unwrap() {
        assert_eq!(versions.overwrite(&case[0], &case[1]).await, case[2], "{case}");
    }
}

#[tokio::test]
async fn only_unknown_fields_are_kept() {
    check(json!([
        [{"name": "a", "new": 1}, {"name": "b"}, {"name": "b", "new": 1}],
        [{"name": "a", "new": 1}, {}, {"new": 1}],
        [{"nick": "a", "new": 1}, {"name": "b"}, {"name": "b", "new": 1}],
        [{"nick": "a"}, {}, {}],
        [{"map": {"a": {"id": 1, "new": 1}, "b": {"id": 2}}}, {"map": {"a": {"id": 3}}}, {"map": {"a": {"id": 3, "new": 1}}}],
        [{"payment": {"type": "Card", "number": 1}}, {"payment": {"type": "Cash"}}, {"payment": {"type": "Cash"}}],
        [{"payment": {"type": "Cash", "new": 1}}, {"payment": {"type": "Cash"}}, {"payment": {"type": "Cash", "new": 1}}],
    ]))
    .await;
}

#[tokio::test]
async fn unknown_fields_never_pass_to_another_tagged_or_untagged_variant() {
    let payment = |tag: &str, number: u8| json!({"payment": {"type": tag, "number": number}});
    let (card, home) = (
        json!({"payment": {"type": "Card", "number": 1, "new": 1}}),
        json!({"address": {"t": "Home", "c": {"id": 1, "new": 1}}}),
    );
    check(json!([
        [card, payment("Card", 2), {"payment": {"type": "Card", "number": 2, "new": 1}}],
        [card, payment("Voucher", 1), null],
        [card, {"payment": {"type": "Cash"}}, null],
        [card, {}, {}],
        [
            {"payment": {"type": "Cheque", "note": "a", "new": 1}},
            {"payment": {"type": "Cheque", "note": "b"}},
            {"payment": {"type": "Cheque", "note": "b", "new": 1}}
        ],
        [home, {"address": {"t": "Home", "c": {"id": 2}}}, {"address": {"t": "Home", "c": {"id": 2, "new": 1}}}],
        [home, {"address": {"t": "Work", "c": {"id": 1}}}, null],
        [{"reference": {"id": 1, "new": 1}}, {"reference": {"id": 2}}, {"reference": {"id": 2, "new": 1}}],
        [{"reference": {"id": 1, "new": 1}}, {"reference": {"id": "a"}}, null],
    ]))
    .await;
}

#[tokio::test]
async fn a_write_that_would_lose_unknown_fields_is_refused() {
    check(json!([
        [{"settings": {"id": 0, "new": 1}}, {}, null],
        [{"settings": {"id": 1, "new": 1}}, {}, null],
        [{"settings": {"id": 0, "new": 1}}, {"settings": {"id": 1}}, {"settings": {"id": 1, "new": 1}}],
        [{"settings": {"id": 1}}, {}, {}],
        [{"list": [{"id": 1, "new": 1}]}, {}, {}],
        [{"strict": {"id": 1, "new": 1}}, {"strict": {"id": 2}}, null],
        [{"payment": {"type": "Crypto"}, "new": 1}, {"name": "a"}, null],
    ]))
    .await;
}

#[tokio::test]
async fn an_omitted_attribute_does_not_lose_unknown_fields() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        key: u8,
        #[serde(default, skip_serializing_if = "is_default")]
        val: Item,
    }
    let node = Node::builder().start().await.unwrap();
    let new = define::<(u8, Value)>(&node, "local").await.unwrap();
    let (old, record) = (node.table::<Old>("local").unwrap(), Old { key: 1, val: Item::default() });
    new.write(&(1, json!({"id": 0, "new": 1}))).await.unwrap();
    for refused in [
        old.write(&record).await,
        old.dirty_write(&record),
        node.transaction(async |tx| tx.write(&old, &record).await).await,
    ] {
        assert!(matches!(refused, Err(Error::BadSchema(_))), "{refused:?}");
    }
    let replace = async |tx: mnemon::Transaction| {
        tx.delete(&old, &1).await?;
        tx.write(&old, &record).await
    };
    node.transaction(replace).await.unwrap();
}

#[tokio::test]
async fn the_content_of_a_field_that_is_only_written_is_not_unknown() {
    #[derive(Serialize, Deserialize)]
    struct Line {
        pieces: u8,
        #[serde(skip_deserializing)]
        article: Option<Item>,
    }
    let node = Node::builder().start().await.unwrap();
    let carts = define::<(u8, Vec<Line>)>(&node, "local").await.unwrap();
    for (pieces, article) in [(1, Some(Item { id: 1 })), (2, None)] {
        carts.write(&(1, vec![Line { pieces, article }])).await.unwrap();
    }
}

#[tokio::test]
async fn only_an_unchanged_list_element_keeps_its_unknown_fields() {
    // An element is written as its ID, followed by its unknown field if it has one.
    let list = |field: &str, elements: &str| {
        let element = |text: &str| match (text[..1].parse::<u8>().unwrap(), &text[1..]) {
            (id, "") => json!({"id": id}),
            (id, new) => json!({"id": id, "new": new}),
        };
        json!({field: Vec::from_iter(elements.split(' ').map(element))})
    };
    let cases = [
        ("list", "1a 2b", "2 1", Some("2b 1a")),
        ("list", "1a 2b", "2", Some("2b")),
        ("list", "1a 2b", "9 1 2", Some("9 1a 2b")),
        ("list", "1a 2", "1 9", Some("1a 9")),
        ("list", "1a 1b", "1 1 1", Some("1a 1b 1")),
        ("list", "1a 1a", "1", Some("1a")),
        ("list", "1a 1b", "1", None),
        ("list", "1a 2b", "1 9", None),
        ("list", "1a 2b", "9", None),
        ("list", "1a 2b", "1 9 8", None),
        ("set", "2b 1a", "1 2", Some("1a 2b")),
    ];
    let case = |(field, stored, written, result): (_, _, _, Option<_>)| {
        json!([list(field, stored), list(field, written), result.map(|result| list(field, result))])
    };
    check(cases.into_iter().map(case).collect()).await;
}

#[tokio::test]
async fn another_enum_variant_does_not_inherit_unknown_fields() {
    let node = Node::builder().start().await.unwrap();
    let new = define::<(u8, Result<Value, Value>)>(&node, "local").await.unwrap();
    let old = define::<(u8, Result<Item, Item>)>(&node, "local").await.unwrap();
    new.write(&(1, Ok(json!({"id": 1, "new": 1})))).await.unwrap();
    old.dirty_write(&(1, Ok(Item { id: 2 }))).unwrap();
    assert_eq!(new.dirty_read(&1).unwrap(), Some((1, Ok(json!({"id": 2, "new": 1})))));
    old.dirty_write(&(1, Err(Item { id: 2 }))).unwrap();
    assert_eq!(new.dirty_read(&1).unwrap(), Some((1, Err(json!({"id": 2})))));
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_fields_are_kept_on_every_placement_and_after_a_restart() {
    let mut nodes = cluster("nested_fields", 2).await;
    let (stored, written, kept) =
        (json!({"name": "a", "new": 1}), json!({"name": "b"}), json!({"name": "b", "new": 1}));
    for placement in STRONG.into_iter().chain(EVENTUAL).chain(["local"]) {
        let versions = Versions::open(&nodes[1], placement).await;
        assert_eq!(versions.overwrite(&stored, &written).await, kept, "{placement}");
    }
    nodes.pop().unwrap().shutdown().await;
    nodes.push(start_member(Node::builder(), "nested_fields", 2, nodes.first()).await);
    for placement in ["local", "all"] {
        assert_eq!(
            Versions::open(&nodes[1], placement).await.0.read(&1).await.unwrap(),
            Some((1, kept.clone()))
        );
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_concurrent_write_of_an_unknown_field_is_not_lost() {
    let nodes = cluster("concurrent_fields", 2).await;
    let (Versions(new, _), Versions(_, old)) =
        (Versions::open(&nodes[0], "ram").await, Versions::open(&nodes[1], "ram").await);
    for key in 0..100 {
        let (with_field, without) = ((key, json!({"new": 1})), (key, Profile::default()));
        tokio::try_join!(new.write(&with_field), old.write(&without)).unwrap();
        assert_eq!(new.read(&key).await.unwrap(), Some(with_field));
    }
    stop(nodes).await;
}
