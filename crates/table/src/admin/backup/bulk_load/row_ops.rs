//! The operations that write a stored row again.

use mnemon_store::{Collection, Expiry, Op, Row, TableId, TableOp, Value, When};

/// Appends the operations that recreate `row`.
pub(in crate::admin) fn put_row<'a>(table: TableId, row: &'a Row, ops: &mut Vec<TableOp<'a>>) {
    let expiry = row.expires_at().map_or(Expiry::Never, Expiry::At);
    let put = |body: &'a [u8]| Op::Put {
        key: row.key().into(),
        body: body.into(),
        expiry,
        when: When::Always,
        over_bytes_only: false,
    };
    let mut add = |op| ops.push(TableOp { table, op });
    match (row.value(), row.as_collection()) {
        (Value::Bytes(body), _) => add(put(body)),
        (Value::Collection(Collection::Bag(bag)), _) => bag.iter().for_each(|body| add(put(body))),
        (Value::Collection(_), Some(whole)) => {
            add(Op::PutCollection { key: row.key().into(), collection: whole.clone(), expiry });
        }
        (Value::Collection(_), None) => {}
    }
}
