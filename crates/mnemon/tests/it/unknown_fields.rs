//! A write keeps the fields of nested structs that its type does not know, and nothing else.

use std::collections::BTreeMap;

use mnemon::{Node, Table};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cluster::{cluster, start_member, stop};
use crate::placements::{EVENTUAL, STRONG, define};

#[derive(Serialize, Deserialize)]
struct Item {
    id: u8,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Card { number: u8 },
    Cash,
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
}

/// The table as a newer program sees it, and as this one does.
struct Versions(Table<(u8, Value)>, Table<(u8, Profile)>);

impl Versions {
    async fn open(node: &Node, placement: &str) -> Self {
        Self(define(node, placement).await.unwrap(), define(node, placement).await.unwrap())
    }

    async fn overwrite(&self, stored: &Value, written: &Value) -> Value {
        self.0.write(&(1, stored.clone())).await.unwrap();
        self.1.write(&(1, Profile::deserialize(written).unwrap())).await.unwrap();
        self.0.read(&1).await.unwrap().unwrap().1
    }
}

#[tokio::test]
async fn only_unknown_fields_are_kept() {
    let node = Node::builder().start().await.unwrap();
    let versions = Versions::open(&node, "local").await;
    // Each case has the stored value, the written one and the result.
    let cases = json!([
        [{"name": "a", "new": 1}, {"name": "b"}, {"name": "b", "new": 1}],
        [{"name": "a", "new": 1}, {}, {"new": 1}],
        [{"nick": "a", "new": 1}, {"name": "b"}, {"name": "b", "new": 1}],
        [{"nick": "a"}, {}, {}],
        [{"map": {"a": {"id": 1, "new": 1}, "b": {"id": 2}}}, {"map": {"a": {"id": 3}}}, {"map": {"a": {"id": 3, "new": 1}}}],
        [{"payment": {"type": "Card", "number": 1}}, {"payment": {"type": "Cash"}}, {"payment": {"type": "Cash"}}],
        [{"payment": {"type": "Cash", "new": 1}}, {"payment": {"type": "Cash"}}, {"payment": {"type": "Cash", "new": 1}}],
    ]);
    for case in cases.as_array().unwrap() {
        assert_eq!(versions.overwrite(&case[0], &case[1]).await, case[2], "{case}");
    }
}

#[tokio::test]
async fn list_elements_keep_their_own_unknown_fields() {
    let node = Node::builder().start().await.unwrap();
    let versions = Versions::open(&node, "local").await;
    let stored = json!({"list": [{"id": 1, "new": "a"}, {"id": 2, "new": "b"}]});
    let cases: [(&[u8], _); 6] = [
        (&[2, 1], "ba"),
        (&[2], "b"),
        (&[9, 1, 2], "-ab"),
        (&[1, 9, 8], "ab-"),
        (&[9], "-"),
        (&[2, 9], "b-"),
    ];
    for (ids, expected) in cases {
        let list: Vec<_> = ids.iter().map(|id| Item { id: *id }).collect();
        let result = versions.overwrite(&stored, &json!({"list": list})).await;
        let kept = result["list"].as_array().unwrap().iter().map(|item| item["new"].as_str().unwrap_or("-"));
        assert_eq!(String::from_iter(kept), expected, "{ids:?}");
    }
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
