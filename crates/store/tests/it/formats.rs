//! Pins the numeric tags of operations and the encoding of values, as stored in logs, checkpoints and
//! backups. Add each new variant here with the next number. Nothing else in this file may change.

use mnemon_store::bits::{BitAction, Overflow};
use mnemon_store::collection::{End, LexBound, Span, StreamTrim};
use mnemon_store::op::{
    FieldExpiryStep, GroupStep, ListStep, NewId, ScoreWhen, SetStep, SortedSetStep, StreamStep,
};
use mnemon_store::receipts::ReplySource;
use mnemon_store::{Cause, Check, Collection, ExpireWhen, Expiry, Op, When, row_image};
use serde::de::{Deserialize, Deserializer, Error as _, Visitor, value::Error};

/// A deserializer whose error lists an enum's variants, each with the tag that serde assigns to it.
struct Tags;

impl<'de> Deserializer<'de> for Tags {
    type Error = Error;

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, variants: &[&str], _: V) -> Result<V::Value, Error> {
        let tags: Vec<_> = variants.iter().enumerate().map(|(tag, name)| format!("{tag}:{name}")).collect();
        Err(Error::custom(tags.join(" ")))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("not an enum"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

#[track_caller]
fn assert_tags<T: Deserialize<'static>>(expected: &str) {
    assert_eq!(T::deserialize(Tags).err().unwrap().to_string(), expected);
}

#[test]
fn operations_keep_their_tags() {
    assert_tags::<Op<'_>>(
        "0:Get 1:Put 2:Delete 3:DeleteObject 4:Counter 5:ExpireAt 6:Increment 7:IncrementFloat 8:Append \
         9:FieldPut 10:FieldDelete 11:FieldIncrement 12:FieldIncrementFloat 13:Clear 14:SetRange 15:Bits \
         16:PutCollection 17:Count 18:Swap 19:BoundedCounter 20:ChangeList 21:ChangeSet \
         22:ChangeSortedSet 23:ChangeStream 24:Assemble 25:ChangeFieldExpiry 26:Named 27:Reinsert",
    );
    assert_tags::<FieldExpiryStep<'_>>("0:Set 1:Persist 2:Purge");
    assert_tags::<ListStep<'_>>("0:Push 1:Pop 2:Set 3:Insert 4:Remove 5:Trim");
    assert_tags::<SetStep<'_>>("0:Add 1:Remove 2:Pop");
    assert_tags::<SortedSetStep<'_>>("0:Add 1:Increment 2:Remove 3:RemoveSpan 4:Pop");
    assert_tags::<StreamStep<'_>>("0:Add 1:Delete 2:Trim 3:SetMetadata 4:Group");
    assert_tags::<GroupStep<'_>>(
        "0:Create 1:SetLast 2:Destroy 3:AddConsumer 4:RemoveConsumer 5:Read 6:Acknowledge 7:Claim \
         8:ClaimAny 9:AutoClaim 10:Poll",
    );
    assert_tags::<Check<'_>>(
        "0:Key 1:Scan 2:Schema 3:Swapped 4:SchemaEpoch 5:Definition 6:Locked 7:Unused 8:Request 9:Pipeline \
         10:Successor 11:Listing 12:Locks 13:Stamp",
    );
    assert_tags::<ReplySource>("0:Outcomes 1:Stored 2:None");
    assert_tags::<BitAction>("0:Get 1:Set 2:Add");
    assert_tags::<Cause>("0:Write 1:Delete 2:Expired 3:Evicted 4:Clear");
    assert_tags::<End>("0:First 1:Last");
    assert_tags::<ExpireWhen>("0:Always 1:None 2:Some 3:Later 4:Earlier");
    assert_tags::<Expiry>("0:Never 1:Keep 2:At");
    assert_tags::<LexBound>("0:Lowest 1:Highest 2:At 3:Beyond");
    assert_tags::<NewId>("0:Now 1:At 2:Given");
    assert_tags::<Overflow>("0:Wrap 1:Saturate 2:Fail");
    assert_tags::<ScoreWhen>("0:Always 1:Higher 2:Lower");
    assert_tags::<Span>("0:Ranks 1:Scores 2:Members");
    assert_tags::<StreamTrim>("0:Length 1:Before");
    assert_tags::<When>("0:Always 1:Absent 2:Present 3:KeepsFields 4:KeepsAttributes");
}

/// A one-element value of each type. The first byte is the tag.
const IMAGES: [(&str, &[u8]); 7] = [
    ("hash", &[0, 0, 1, 1, b'f', 1, b'v']),
    ("bag", &[1, 1, 1, b'o']),
    ("list", &[2, 1, 1, b'e']),
    ("set", &[3, 0, 1, 1, b'm']),
    ("zset", &[4, 0, 1, 0, 0, 0, 0, 0, 0, 0xf8, 0x3f, 1, b'm']),
    ("stream", &[5, 7, 3, 0, 0, 1, 1, 7, 3, 2, 1, b'f', 1, b'v', 0]),
    ("hash", &[6, 0, 1, 1, b'f', 1, b'v', 1, 1, 7, 0]),
];

#[test]
fn values_keep_their_bytes_and_come_back_from_their_text_form() {
    for (name, image) in IMAGES {
        // Version 9, no expiry, the key `k`, a collection.
        let bytes = [&[9, 0, 1, b'k', 1], image].concat();
        let row = row_image::decode(&bytes).unwrap();
        let value = &*row.as_collection().unwrap();
        assert_eq!((value.type_name(), value.len()), (name, 1));
        assert_eq!(row_image::encode(&row, Vec::new()).unwrap(), bytes, "{name}");
        assert_eq!(Collection::from_term(&value.to_term()).as_ref(), (name != "bag").then_some(value));
    }
}
