//! `#[derive(Record)]` and typed conditions.

use mnemon::{Node, Record};
use serde::{Deserialize, Serialize};

#[derive(Record, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct User {
    #[serde(skip)]
    _cache: (),
    #[key]
    id: u64,
    #[index]
    age_in_years: Option<u8>,
    r#type: String,
}

#[tokio::test]
async fn conditions_follow_renamed_skipped_and_appended_fields() {
    let node = Node::builder().start().await.unwrap();
    node.create_table::<(u64, String)>("users").attributes("id, type").await.unwrap();
    let users = node.define::<User>("users").await.unwrap();
    assert_eq!(users.schema().indexes(), [2]);
    for (id, age_in_years, kind) in [(1, Some(20), "admin"), (2, Some(40), "author"), (3, None, "guest")] {
        users.write(&User { _cache: (), id, age_in_years, r#type: kind.to_owned() }).await.unwrap();
    }
    let cases: [(_, &[u64]); 7] = [
        (User::AGE_IN_YEARS.gt(20), &[2]),
        (User::AGE_IN_YEARS.ge(20).and(User::ID.lt(2)), &[1]),
        (User::AGE_IN_YEARS.is_none().or(User::ID.le(1)), &[1, 3]),
        (!User::TYPE.starts_with("a"), &[3]),
        (User::TYPE.is_in(["guest", "author"]), &[2, 3]),
        (User::TYPE.ne("guest"), &[1, 2]),
        ((3..100).map(|id| User::ID.eq(id)).fold(User::ID.eq(2), mnemon::Filter::or), &[2, 3]),
    ];
    for (filter, expected) in cases {
        let mut found = Vec::from_iter(
            users.find().filter(filter.clone()).all().await.unwrap().iter().map(|user| user.id),
        );
        found.sort_unstable();
        assert_eq!(found, expected, "{filter:?}");
    }
    let oldest = User::AGE_IN_YEARS.gt(0).to_query(&users).unwrap().reverse(true).limit(1);
    assert_eq!(users.select(&oldest).await.unwrap()[0].id, 2);
    assert!(users.remove(&1).await.unwrap());
    assert!(users.get(&1).await.unwrap().is_none());
}
