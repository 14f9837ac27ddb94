//! A value that `serde_json` reads back is read back from a table too, or is refused before it is written.

use std::collections::{BTreeMap, HashSet};

use mnemon::{Error, Kind, Record, Term};
use mnemon_testkit::{Random, Seed};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

macro_rules! stored {
    ($($item:item)*) => {
        $(#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)] $item)*
    };
}

stored! {
    enum Method { Cash, Card(String), Split(u8, u8), Bank { iban: Option<String> }, Via(Box<Method>) }
    #[serde(tag = "type")]
    enum Internal { Open, Paid { by: Vec<Method> }, Pair { of: (Method, Method) }, Direct(Inner) }
    #[serde(tag = "t", content = "c")]
    enum Adjacent { Open, Paid(Method), Pair(Method, u8) }
    #[serde(untagged)]
    enum Untagged { Texts(Vec<String>), Method(Method), Other(Value) }
    struct Inner { by: Method }
    struct Flat { direct: Method, #[serde(flatten)] inner: Inner, #[serde(flatten)] rest: BTreeMap<String, Method> }

    #[derive(Record)]
    #[serde(rename_all = "kebab-case")]
    struct Shapes {
        #[serde(alias = "a")]
        id: u32,
        #[serde(default, skip_serializing)]
        write_skipped: String,
        internal: Internal,
        adjacent: Option<Adjacent>,
        untagged: Untagged,
        flat: Flat,
        #[serde(skip_deserializing)]
        read_skipped: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        list: Vec<Method>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        flag: bool,
        #[serde(default = "five", skip_serializing_if = "is_five")]
        optional: Option<u8>,
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        patch: Option<Option<u8>>,
        members: HashSet<u64>,
    }
}

fn five() -> Option<u8> {
    Some(5)
}

fn is_five(value: &Option<u8>) -> bool {
    *value == five()
}

fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
    Option::deserialize(from).map(Some)
}

fn method(r: &mut Random) -> Method {
    let plain = r.pick(&[
        Method::Cash,
        Method::Card("visa".into()),
        Method::Split(1, 2),
        Method::Bank { iban: None },
    ]);
    if r.chance(20) { Method::Via(Box::new(plain)) } else { plain }
}

fn shapes(id: u32, r: &mut Random) -> Shapes {
    let [a, b, c] = [0, 1, 2].map(|_| method(r));
    let (a, b, c) = (|| a.clone(), || b.clone(), || c.clone());
    Shapes {
        id,
        write_skipped: "secret".into(),
        internal: r.pick(&[
            Internal::Open,
            Internal::Paid { by: vec![a(), b()] },
            Internal::Pair { of: (a(), b()) },
            Internal::Direct(Inner { by: c() }),
        ]),
        adjacent: r.pick(&[
            None,
            Some(Adjacent::Open),
            Some(Adjacent::Paid(a())),
            Some(Adjacent::Pair(b(), 1)),
        ]),
        untagged: r.pick(&[
            Untagged::Texts(vec!["Card".into(), "visa".into()]),
            Untagged::Method(c()),
            Untagged::Other(json!({"a": [1, null]})),
        ]),
        flat: Flat { direct: a(), inner: Inner { by: b() }, rest: [("x".into(), c())].into() },
        read_skipped: "link".into(),
        list: r.pick(&[Vec::new(), vec![a()]]),
        flag: r.chance(50),
        optional: r.pick(&[None, five(), Some(6)]),
        patch: r.pick(&[None, Some(None), Some(Some(1))]),
        members: (0..r.below(8)).collect(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn serde_attributes_read_back_as_with_json() {
    let seed = Seed::of("serde_attributes_read_back_as_with_json");
    let (cluster, mut random) = (mnemon::testing::TestCluster::start(1).await.unwrap(), seed.random(0));
    let names = cluster[0].define::<Shapes>("declared").schema().unwrap().attribute_names().join(",");
    let partitioned = crate::placements::define(&cluster[0], "partitioned").ram().attributes(&names);
    for table in [cluster[0].define::<Shapes>("declared"), partitioned] {
        let table = table.await.unwrap();
        assert_eq!(table.schema().attribute_names()[..2], ["id", "write-skipped"]);
        for id in 0..60 {
            let written = shapes(id % 20, &mut random);
            let expected: Shapes = serde_json::from_str(&serde_json::to_string(&written).unwrap()).unwrap();
            table.write(&written).await.unwrap();
            assert_eq!(table.get(&written.id).await.unwrap().as_ref(), Some(&expected));
            assert!(table.compare_and_swap(&expected, &expected).await.unwrap());
            assert!(id % 3 > 0 || table.delete_object(&expected).await.unwrap());
        }
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_value_that_would_not_read_back_is_refused() {
    stored! {
        #[serde(rename_all = "lowercase")]
        enum Word { Nil }
        #[serde(untagged)]
        enum Body { Text(String), Bytes(#[serde(with = "serde_bytes")] Vec<u8>) }
        struct Odd { id: u8, word: Option<Word>, body: Body, #[serde(skip_serializing_if = "String::is_empty")] name: String }
    }
    let node = crate::node().await;
    let table = node.create_table::<Odd>("odd").await.unwrap();
    let good = || Odd { id: 1, word: None, body: Body::Bytes(vec![0xFF]), name: "a".into() };
    table.write(&good()).await.unwrap();
    for bad in [
        Odd { word: Some(Word::Nil), ..good() },
        Odd { body: Body::Bytes(b"a".into()), ..good() },
        Odd { name: String::new(), ..good() },
    ] {
        assert!(matches!(table.write(&bad).await, Err(Error::BadRecord { .. })), "{bad:?}");
    }
    assert_eq!(table.read(&1).await.unwrap(), Some(good()));
    let flattened = node.create_table::<Flat>("flat").schema().unwrap_err().to_string();
    assert!(flattened.contains("Remove `#[serde(flatten)]`"), "{flattened}");
}

#[tokio::test]
async fn a_field_that_is_renamed_only_for_writing_keeps_its_value_beside_skipped_ones() {
    stored! {
        struct Renamed {
            id: u8,
            #[serde(rename(serialize = "mail"))]
            address: Option<String>,
            #[serde(default, skip_serializing)]
            invitation: String,
            #[serde(skip_deserializing)]
            link: String,
        }
    }
    let node = crate::node().await;
    let table = node.create_table::<Renamed>("renamed").await.unwrap();
    let read = Renamed { id: 1, address: Some("a".into()), invitation: String::new(), link: String::new() };
    table.write(&Renamed { invitation: "i".into(), link: "l".into(), ..read.clone() }).await.unwrap();
    assert_eq!(table.read(&1).await.unwrap(), Some(read));
}

#[tokio::test]
async fn the_forms_of_the_last_release_are_found_and_new_ones_suit_it() {
    #[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
    struct Group {
        id: u32,
        #[serde(default, skip_serializing_if = "HashSet::is_empty")]
        #[index]
        members: HashSet<u32>,
    }
    let node = crate::node().await;
    let table = node.define::<Group>("groups").kind(Kind::Bag).await.unwrap();
    for (stored, members) in
        [(Term::list([3, 1, 2].map(Term::from)), [1, 2, 3].into()), (Term::nil(), HashSet::new())]
    {
        table.untyped().write(Record::new(&[Term::from(1), stored]).unwrap().as_ref()).await.unwrap();
        assert_eq!(table.find().filter(Group::MEMBERS.eq(&members)).all().await.unwrap().len(), 1);
        assert!(table.delete_object(&Group { id: 1, members }).await.unwrap());
    }
    for size in [0, 9, 9, 9] {
        table.write(&Group { id: 1, members: (0..size).collect() }).await.unwrap();
    }
    let stored = table.untyped().lookup(&1.into()).await.unwrap();
    assert_eq!((stored.len(), stored[0].record().to_terms().unwrap()), (2, vec![1.into(), Term::list([])]));
}

#[tokio::test]
async fn a_table_opens_although_the_functions_of_its_fields_panic_on_samples() {
    fn to_cents<S: serde::Serializer>(euros: &u32, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u32(euros.checked_mul(100).unwrap())
    }
    fn from_cents<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        u32::deserialize(from).map(|cents| cents / 100)
    }
    fn parse<'de, D: Deserializer<'de>>(from: D) -> Result<std::net::IpAddr, D::Error> {
        String::deserialize(from).map(|text| text.parse().unwrap())
    }
    stored! {
        enum Origin { Shop, Web(#[serde(deserialize_with = "parse")] std::net::IpAddr) }
        #[derive(Record)]
        struct Sale { id: u8, #[serde(serialize_with = "to_cents", deserialize_with = "from_cents")] euros: u32, origin: Origin }
    }
    let (node, sale) =
        (crate::node().await, Sale { id: 1, euros: 5, origin: Origin::Web([10, 0, 0, 1].into()) });
    let table = node.define::<Sale>("sales").await.unwrap();
    table.write(&sale).await.unwrap();
    assert_eq!(table.get(&1).await.unwrap(), Some(sale));
}
