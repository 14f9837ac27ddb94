//! Types whose `Ord` is not the order of their stored form, and that lack `#[custom_ord]`.

use std::cmp::Ordering;
use std::path::PathBuf;

use mnemon::query::Access;
use mnemon::{Kind, Record};
use serde::{Deserialize, Serialize};

use super::create_as_released;

/// It accepts none of the samples, so only its type shows that its order is unknown.
#[derive(Clone, Debug, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
struct Version(u32);

impl From<Version> for String {
    fn from(version: Version) -> Self {
        format!("v{}", version.0)
    }
}

impl TryFrom<String> for Version {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.strip_prefix('v').and_then(|number| number.parse().ok()).map(Self).ok_or("not a version")
    }
}

/// Its last field is the most significant.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Day {
    day: u8,
    month: u8,
}

impl PartialOrd for Day {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self.month, self.day).partial_cmp(&(other.month, other.day))
    }
}

/// Its first variant is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Urgency {
    High,
    Low,
}

impl PartialOrd for Urgency {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (*other as u8).partial_cmp(&(*self as u8))
    }
}

#[derive(Debug, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(transparent)]
struct Code(String);

#[derive(Debug, PartialEq, PartialOrd, Serialize, Deserialize)]
struct Name(Box<str>);

#[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
struct Release {
    version: Version,
    #[index]
    path: PathBuf,
    #[index]
    day: Day,
    #[index]
    urgencies: Vec<Urgency>,
    #[index]
    code: Code,
    #[index]
    #[text_ord]
    declared: Code,
    #[index]
    name: Name,
}

/// Every field ascends in Rust's order.
fn releases() -> [Release; 2] {
    [(9, "a/b", (31, 1), Urgency::Low, "a"), (10, "a-b", (1, 2), Urgency::High, "b")].map(
        |(version, path, (day, month), urgency, text)| Release {
            version: Version(version),
            path: path.into(),
            day: Day { day, month },
            urgencies: vec![urgency],
            code: Code(text.into()),
            declared: Code(text.into()),
            name: Name(text.into()),
        },
    )
}

#[tokio::test]
async fn unknown_texts_and_handwritten_orders_compare_as_in_rust() {
    let (node, all) = (crate::node().await, releases());
    let define = |name: &str| node.define::<Release>(name).kind(Kind::OrderedSet);
    create_as_released(&node, define("released")).await;
    for name in ["new", "released"] {
        let (table, first) = (define(name).await.unwrap(), &all[0]);
        all.iter().for_each(|release| table.dirty_write(release).unwrap());
        assert_eq!(table.range(..).await.unwrap(), all);
        for filter in [
            Release::VERSION.gt(&first.version),
            Release::PATH.gt(&first.path),
            Release::PATH.ne(PathBuf::from("a//b")),
            Release::DAY.gt(&first.day),
            Release::URGENCIES.gt(&first.urgencies),
            Release::CODE.gt(&first.code),
        ] {
            assert_eq!(
                table.find().filter(filter.clone()).all().await.unwrap(),
                all[1..],
                "{name}: {filter:?}"
            );
        }
        assert_eq!(table.find().order_by(Release::DAY).all().await.unwrap(), all);
    }
}

#[tokio::test]
async fn only_a_known_or_declared_text_order_uses_the_index_for_a_range() {
    let (node, [first, _]) = (crate::node().await, releases());
    let table = node.define::<Release>("releases").await.unwrap();
    let access = |filter| table.find().filter(filter).explain().unwrap().access;
    assert_eq!(access(Release::NAME.gt(&first.name)), Access::Index("name".into()));
    assert_eq!(access(Release::DECLARED.gt(&first.code)), Access::Index("declared".into()));
    assert_eq!(access(Release::CODE.eq(&first.code)), Access::Index("code".into()));
    assert_eq!(table.find().order_by(Release::CODE).explain().unwrap().access, Access::Scan);
}
