//! `tracing` spans and slow log entries for operations that wait.
//!
//! A span or a clock reading costs more than a local read, so both begin only when an operation first has to wait.

use std::future::poll_fn;
use std::pin::{Pin, pin};

use mnemon_table::diagnostics::{PROGRAM, SlowCall, WaitMeter, WaitTimes};
use mnemon_table::{Catalog, Table};
use tokio::time::Instant;
use tracing::Span;

#[derive(Clone, Copy)]
pub(crate) struct Operation<'o> {
    pub(crate) name: &'static str,
    pub(crate) scope: Scope<'o>,
}

/// The table or node that an operation uses.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'o> {
    Table(&'o Table),
    Node(&'o Catalog),
}

/// Runs an operation in a span from its first wait on. Its time counts from `began`, or else from that wait.
#[inline]
pub(crate) fn timed<F: Future>(
    operation: Operation<'_>,
    mut began: Option<Instant>,
    mut work: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    let (mut span, mut meter, mut waits) = (None, WaitMeter::default(), WaitTimes::default());
    poll_fn(move |context| {
        let entered = span.as_ref().map(Span::enter);
        let polled = meter.poll(&mut waits, || work.as_mut().poll(context));
        drop(entered);
        if polled.is_ready() {
            began.inspect(|began| operation.record_if_slow(*began, waits));
        } else if span.is_none() {
            began.get_or_insert_with(Instant::now);
            span = Some(begin(operation.name, &|| operation.table_name()));
        }
        polled
    })
}

/// Runs an operation that is expected to be slow, in a span from its first wait on.
pub(crate) async fn slow<F: Future>(operation: &'static str, table: Option<&str>, work: F) -> F::Output {
    let (mut span, mut work) = (None, pin!(work));
    poll_fn(move |context| {
        let entered = span.as_ref().map(Span::enter);
        let polled = work.as_mut().poll(context);
        drop(entered);
        if polled.is_pending() && span.is_none() {
            span = Some(begin(operation, &|| table.map(str::to_owned)));
        }
        polled
    })
    .await
}

impl Operation<'_> {
    fn table_name(&self) -> Option<String> {
        if let Scope::Table(table) = self.scope { Some(table.name()) } else { None }
    }

    fn record_if_slow(&self, began: Instant, waits: WaitTimes) {
        let diagnostics = match self.scope {
            Scope::Table(table) => table.diagnostics(),
            Scope::Node(catalog) => &catalog.diagnostics,
        };
        let Some(took) = diagnostics.slow_since(began) else { return };
        let time_ms = match self.scope {
            Scope::Table(table) => table.now_ms(),
            Scope::Node(catalog) => catalog.now_ms(),
        };
        let (name, table, client) = (self.name.to_owned(), self.table_name(), PROGRAM.to_owned());
        diagnostics.slow.add(SlowCall { time_ms, took, waits, name, table, key: None, client });
    }
}

/// Keys and values are left out, because they may be secrets.
#[cold]
fn begin(operation: &'static str, table_name: &dyn Fn() -> Option<String>) -> Span {
    tracing::debug_span!(target: "mnemon", "wait", operation, table = table_name())
}
