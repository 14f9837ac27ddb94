//! Reads the records whose attribute has one of some values, in pieces of bounded size.

use std::collections::VecDeque;

use futures_util::future::try_join_all;
use mnemon_term::Term;

use super::memory::record_bytes;
use super::plan::{Place, Source};
use super::reader::{Context, Reader};
use crate::error::TableError;
use crate::object::Object;
use crate::query::{Comparison, Query, Test, equal_counterpart};

/// A query compares each record with its list of values, so long lists pay off only if they save round trips.
const REMOTE_VALUES_PER_QUERY: usize = 128;
const LOCAL_VALUES_PER_QUERY: usize = 32;
const CONCURRENT_QUERIES: usize = 16;

#[derive(Default)]
pub(super) struct Lookups {
    /// The distinct values that have no reader yet.
    values: std::vec::IntoIter<Term>,
    readers: VecDeque<Reader>,
}

impl Lookups {
    pub(super) fn new(values: Vec<Term>) -> Self {
        Self { values: values.into_iter(), readers: VecDeque::new() }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.values.len() == 0 && self.readers.is_empty()
    }

    /// Reads the next records, and reserves their memory.
    pub(super) async fn next_piece(
        &mut self,
        source: &Source,
        context: &mut Context,
    ) -> Result<Vec<Object>, TableError> {
        let (mut piece, mut bytes, max_bytes) = (Vec::new(), 0, context.memory.piece_bytes());
        while bytes <= max_bytes && !self.is_finished() {
            let Some(reader) = self.readers.front_mut() else {
                self.open_readers(source, context).await?;
                continue;
            };
            let Some(page) = reader.next_page(source, &mut context.memory).await? else {
                self.readers.pop_front();
                continue;
            };
            let page_bytes = record_bytes(&page);
            context.memory.reserve(page_bytes)?;
            bytes += page_bytes;
            piece.extend(page);
        }
        Ok(piece)
    }

    async fn open_readers(&mut self, source: &Source, context: &mut Context) -> Result<(), TableError> {
        let Place { attribute, typing, .. } = &source.on[0].0;
        let may_wait = source.table.is_remote() || source.table.needs_barrier();
        let per_query = if may_wait { REMOTE_VALUES_PER_QUERY } else { LOCAL_VALUES_PER_QUERY };
        // A transaction runs one step at a time.
        let concurrency = if may_wait && context.transaction.is_none() { CONCURRENT_QUERIES } else { 1 };
        let mut opening = Vec::new();
        while opening.len() < concurrency && self.values.len() > 0 {
            let mut values: Vec<Term> = self.values.by_ref().take(per_query).collect();
            if typing.comparison.collation.is_plain_except_for_nil() {
                values.extend(Vec::from_iter(
                    values.iter().filter_map(|value| equal_counterpart(value.view())),
                ));
            }
            // With the filter, the query might use the filter's index instead of this one.
            let comparison =
                values.iter().map(Term::view).fold(typing.comparison.clone(), Comparison::for_operand);
            opening.push(Reader::open(
                source,
                Query::on(*attribute, Test::In(values), &comparison)?,
                context,
            ));
        }
        for reader in try_join_all(opening).await? {
            self.readers.push_back(reader.reserve(&mut context.memory)?);
        }
        Ok(())
    }
}
