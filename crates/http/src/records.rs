//! One page of a table's records, in any order.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use mnemon_store::Kind;
use mnemon_table::join::{AttributeRef, Expression, Join, Page, SortKey};
use mnemon_table::query::Query;
use mnemon_table::{Catalog, Object, Table, TableError, limit_searches};
use serde::Deserialize;

use crate::Caller;
use crate::api::{ErrorCode, Failure, Records};
use crate::backups::refusal;
use crate::route::{Shared, json};

const LIMIT: usize = 50;
/// The records up to the end of a page are held in memory.
const END_MAX: usize = 10_000;
/// The attributes that break ties in a bag.
const TIES_MAX: usize = 64;
const BYTES_MAX: usize = 64 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    condition: Option<String>,
    sort: Option<String>,
    descending: Option<String>,
    #[serde(default)]
    offset: usize,
    limit: Option<usize>,
}

impl Wanted {
    fn end(&self) -> usize {
        self.offset.saturating_add(self.limit.unwrap_or(LIMIT))
    }
}

/// `GET /api/v1/tables/NAME/records`
pub(crate) async fn list(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    if let Err(refused) = caller.check_read(&*shared.node, &name) {
        return refused.into_response();
    }
    let message = match serde_urlencoded::from_str::<Wanted>(&query.unwrap_or_default()) {
        Ok(wanted) if wanted.end() <= END_MAX => {
            let page = read(shared.node.catalog(), &name, &wanted).await;
            return page.map_or_else(|cause| refusal(&cause.into()), |page| json(StatusCode::OK, &page));
        }
        Ok(_) => format!("pages end after {END_MAX} records; narrow the condition, or export the table"),
        Err(cause) => format!("invalid query: {cause}"),
    };
    json(StatusCode::BAD_REQUEST, &Failure::new(ErrorCode::BadQuery, message))
}

async fn read(catalog: &Catalog, name: &str, wanted: &Wanted) -> Result<Records, TableError> {
    catalog.catch_up_if_unknown(name).await?;
    if catalog.get(name)?.is_database() {
        let cause = "a Redis database has no records; use SCAN";
        return Err(TableError::Unsupported { table: name.to_owned(), cause });
    }
    let table = catalog.open(name).await?;
    table.with_current_schema(|| page(table.clone(), name, wanted)).await
}

async fn page(table: Arc<Table>, name: &str, wanted: &Wanted) -> Result<Records, TableError> {
    let unsupported = |cause| TableError::Unsupported { table: name.to_owned(), cause };
    let schema = Arc::clone(&table.schema());
    let query = Query::from_json(wanted.condition.as_deref().unwrap_or("{}").as_bytes(), &schema)?;
    let (count, is_descending) = (wanted.end() + 1, wanted.descending.is_some());
    if wanted.sort.as_ref().is_some_and(|attribute| schema.place_of(attribute).is_none()) {
        return Err(unsupported("it has no such attribute to sort by"));
    }
    let (sort, runtime) = (wanted.sort.clone(), tokio::runtime::Handle::current());
    let search = async move {
        match sort {
            Some(attribute) => first_in_order(table, query, (&attribute, is_descending), count).await,
            None => limit_searches(BYTES_MAX, table.select(&query.limit(count).reverse(is_descending))).await,
        }
    };
    // A search of local rows never yields, and may read the whole table.
    let search = mnemon_platform::spawn_blocking(move || mnemon_platform::block_on(&runtime, search));
    let found = search.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))??;
    check_size(found.iter(), name)?;
    let to_text = |object: &Object| {
        let mut text = Vec::new();
        mnemon_term::json::write_record(object.record(), &schema.attribute_names(), &mut text)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    };
    let records = found
        .iter()
        .take(wanted.end())
        .skip(wanted.offset)
        .map(to_text)
        .collect::<Result<_, TableError>>()?;
    Ok(Records { records, has_more: found.len() >= count })
}

fn check_size<'o>(objects: impl Iterator<Item = &'o Object>, table: &str) -> Result<(), TableError> {
    if objects.map(|object| object.record().as_bytes().len()).sum::<usize>() <= BYTES_MAX {
        return Ok(());
    }
    let cause = "the records up to the end of this page exceed 64 MiB; narrow the condition";
    Err(TableError::Unsupported { table: table.to_owned(), cause })
}

/// The first `count` matching records by one attribute, and then by key.
async fn first_in_order(
    table: Arc<Table>,
    query: Query,
    (attribute, is_descending): (&str, bool),
    count: usize,
) -> Result<Vec<Object>, TableError> {
    let schema = Arc::clone(&table.schema());
    // In a bag, only all attributes together tell records apart.
    let ties =
        schema.attribute_names().into_iter().take(if schema.kind() == Kind::Bag { TIES_MAX } else { 1 });
    let key = |name: &str| {
        let by = Expression::Attribute(AttributeRef { input: 0, name: name.to_owned(), typing: None });
        SortKey { by, is_descending }
    };
    let mut join = Join::new(table);
    join.order = [key(attribute)].into_iter().chain(ties.map(key)).collect();
    (join.inputs[0].filters, join.limit, join.max_bytes) = (vec![query], Some(count), 4 * BYTES_MAX);
    let add = |found: &mut Vec<Object>, page: &Page| {
        found.extend(page.rows().map(|row| row.record(0).clone()));
        Ok(())
    };
    join.open(None)?.collect(add).await
}
