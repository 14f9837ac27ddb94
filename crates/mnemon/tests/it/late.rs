//! Typed writes that pause during encoding while the table is transformed.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use mnemon::{Error, Load, Node, Table};
use serde::{Deserialize, Serialize, Serializer};

use crate::node;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Payment {
    id: Id,
    from: i64,
    to: i64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Swapped {
    id: Id,
    to: i64,
    from: i64,
}

/// An ID whose serializer runs a test hook in the middle of a write.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
struct Id(u32);

thread_local! {
    /// Runs when the next [`Id`] is encoded.
    static ENCODE_HOOK: RefCell<Option<Box<dyn FnOnce()>>> = const { RefCell::new(None) };
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(meanwhile) = ENCODE_HOOK.take() {
            meanwhile();
        }
        serializer.serialize_u32(self.0)
    }
}

const OLD: Payment = Payment { id: Id(1), from: 10, to: 20 };
const NEW: Payment = Payment { id: Id(1), from: 11, to: 21 };

/// A table with one payment, whose attributes are reordered when the next value is encoded.
async fn payments() -> (Node, Table<Payment>) {
    let node = node().await;
    let payments = node.create_table::<Payment>("payments").await.unwrap();
    payments.write(&OLD).await.unwrap();
    let other = node.clone();
    let transform = move || {
        let swap = |Payment { id, from, to }| Swapped { id, to, from };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(other.transform_table("payments", swap)).unwrap();
    };
    ENCODE_HOOK.set(Some(Box::new(|| std::thread::spawn(transform).join().unwrap())));
    (node, payments)
}

#[tokio::test]
async fn a_write_that_was_encoded_for_the_old_shape_is_encoded_again() {
    macro_rules! check {
        ($(|$payments:ident| $write:expr => $expected:expr;)*) => {$(
            let (node, $payments) = payments().await;
            $write.await.unwrap();
            let stored = node.table::<Swapped>("payments").unwrap().read(&1).await.unwrap();
            assert_eq!(stored.map(|stored| (stored.from, stored.to)), $expected, "{}", stringify!($write));
        )*};
    }
    check! {
        |payments| payments.write(&NEW) => Some((11, 21));
        |payments| payments.write_with_ttl(&NEW, Duration::from_secs(9)) => Some((11, 21));
        |payments| payments.insert_new(&NEW) => Some((10, 20));
        |payments| payments.delete_object(&OLD) => None;
        |payments| payments.update_counter(&Id(1), "from", 5) => Some((15, 20));
        |payments| async { payments.dirty_write(&NEW) } => Some((11, 21));
        |payments| async { payments.dirty_insert_new(&NEW) } => Some((10, 20));
        |payments| async { payments.dirty_delete_object(&OLD) } => None;
        |payments| async { payments.dirty_update_counter(&Id(1), "from", 5) } => Some((15, 20));
    }
}

#[tokio::test]
async fn a_loaded_value_that_was_encoded_for_the_old_shape_is_refused() {
    let (node, payments) = payments().await;
    let loader = async { Ok::<_, Infallible>(Load::Commit(Payment { id: Id(2), ..NEW })) };
    let answer = payments.fetch(&2, loader).await;
    assert!(matches!(answer, Err(Error::Transforming(_))), "{answer:?}");
    assert_eq!(node.table::<Swapped>("payments").unwrap().size(), 1);
}

#[tokio::test]
async fn a_transaction_that_encoded_the_old_shape_is_retried() {
    let (node, payments) = payments().await;
    let runs = Cell::new(0);
    let written: Result<(), Error> = node
        .transaction(async |tx| {
            runs.set(runs.get() + 1);
            tx.write(&payments, &NEW).await
        })
        .await;
    written.unwrap();
    assert_eq!(runs.get(), 2);
}
