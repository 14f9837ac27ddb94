//! Chooses the table from which a join starts, by estimating the rows that each choice reads.

use super::plan::{Method, Plan, Source};
use super::stage::LOOKUP_COST;
use super::{AttributeRef, Expression, Input, Join, SortKey};
use crate::error::TableError;
use crate::local::reading::spans_in;
use crate::local::view::{CurrentView, View as _, Walk};
use crate::query::Route;

/// The most rows that an estimate counts in one table.
const COUNTED_MAX: usize = 256;
/// The assumed share of rows that pass an equality or an unindexed condition, and of those in a range.
const FILTERED_SHARE: f64 = 0.1;
const RANGE_SHARE: f64 = 0.25;
/// The cached size of a table on other nodes may be far too low.
const REMOTE_ROWS_MIN: usize = 1_000;

/// Plans a join in the order that is expected to read the fewest rows. Ties go to the order in which it is written.
pub(super) fn best_plan(join: &Join) -> Result<Plan, TableError> {
    let written = Plan::as_written(join)?;
    let is_sorted_by =
        |input| written.columns.iter().flat_map(|column| &column.place).any(|of| of.input == input);
    let may_lead = |input: &usize| {
        !written.sources[*input].filter.is_unconditional()
            || (written.is_grouped || join.limit.is_some() && !join.order.is_empty()) && is_sorted_by(*input)
    };
    let starts = (1..join.inputs.len()).filter(may_lead).filter(|_| is_symmetric(&written));
    let others = Vec::from_iter(starts.filter_map(|start| starting_at(join, start)));
    if others.is_empty() {
        return Ok(written);
    }
    let estimates = Vec::from_iter(written.sources.iter().map(Estimate::of));
    let costs = [written].into_iter().chain(others).map(|plan| (cost(&plan, &estimates, join.limit), plan));
    Ok(costs.min_by(|one, other| one.0.total_cmp(&other.0)).expect("the written plan is among them").1)
}

/// Whether each equality holds for the same records from either side.
fn is_symmetric(plan: &Plan) -> bool {
    plan.sources.iter().flat_map(|source| &source.on).all(|(own, other)| {
        let (own, other) = (&own.typing.comparison.collation, &other.typing.comparison.collation);
        own == other || own.is_plain_except_for_nil() && other.is_plain_except_for_nil()
    })
}

/// Returns the plan that starts from another table, unless it would hold a further table in memory.
fn starting_at(join: &Join, start: usize) -> Option<Plan> {
    let equalities = || {
        let of_inputs = join.inputs.iter().enumerate();
        of_inputs.flat_map(|(input, of)| of.on.iter().map(move |(own, other)| (input, own, other)))
    };
    let mut order = vec![start];
    while order.len() < join.inputs.len() {
        let joinable =
            equalities().flat_map(|(input, _, other)| [(input, other.input), (other.input, input)]);
        let next = joinable.filter(|(new, known)| !order.contains(new) && order.contains(known)).min()?;
        order.push(next.0);
    }
    let mut positions = [0; super::MAX_TABLES];
    order.iter().enumerate().for_each(|(position, input)| positions[*input] = position);
    let moved = |input: usize, of: &AttributeRef| AttributeRef { input: positions[input], ..of.clone() };
    let expression = |expression: &Expression| match expression {
        Expression::Attribute(of) => Expression::Attribute(moved(of.input, of)),
        Expression::Aggregate(function, of) => Expression::Aggregate(*function, moved(of.input, of)),
        Expression::Count => Expression::Count,
    };
    let mut reordered = Join {
        inputs: order.iter().map(|input| Input { on: Vec::new(), ..join.inputs[*input].clone() }).collect(),
        columns: join.columns.iter().map(expression).collect(),
        order: join.order.iter().map(|key| SortKey { by: expression(&key.by), ..*key }).collect(),
        ..*join
    };
    for (input, own, other) in equalities() {
        reordered.equate(moved(input, own), moved(other.input, other)).ok()?;
    }
    let plan = Plan { positions, ..Plan::as_written(&reordered).ok()? };
    plan.sources
        .iter()
        .all(|source| source.step.method != Method::Hash || source.lists_its_keys())
        .then_some(plan)
}

/// The estimated sizes of one table of a join.
struct Estimate {
    rows: f64,
    /// The rows that its condition makes it read.
    read: f64,
    /// The share of its rows that pass its condition.
    share: f64,
}

impl Estimate {
    fn of(source: &Source) -> Self {
        let least = if source.table.is_remote() { REMOTE_ROWS_MIN } else { 1 };
        let rows = source.table.recent_size().max(least) as f64;
        let planner = source.filter.planner(&source.schema);
        let route = planner.route(source.filter.condition());
        let routes = planner.branches(source.filter.condition(), &route).unwrap_or_else(|| vec![route]);
        let read = routes.into_iter().map(|route| rows_in(source, route, rows)).sum::<f64>().min(rows);
        let is_filtered_only = read == rows && !source.filter.is_unconditional();
        Self { rows, read, share: if is_filtered_only { FILTERED_SHARE } else { read / rows } }
    }
}

/// Counts the rows of a route if they are few and in this node's memory, and otherwise guesses.
fn rows_in(source: &Source, route: Route, all: f64) -> f64 {
    let (of, spans) = match route {
        Route::Keys(keys) => return keys.len() as f64,
        Route::Scan => return all,
        Route::Spans(of, spans) => (of, spans),
    };
    let guess = all * if spans.points().is_some() { FILTERED_SHARE } else { RANGE_SHARE };
    let Some(table) = source.table.here().filter(|table| !table.copy().is_disc_only()) else { return guess };
    let mut count = 0;
    for span in spans_in(&of, spans, false) {
        let walked = CurrentView(table.store()).walk(table, &span, &mut |_| {
            count += 1;
            if count < COUNTED_MAX { Walk::On } else { Walk::Stop }
        });
        if walked.is_err() || count >= COUNTED_MAX {
            return guess.max(count as f64);
        }
    }
    count as f64
}

/// The rows that a plan reads, with `estimates` in the written order.
fn cost(plan: &Plan, estimates: &[Estimate], limit: Option<usize>) -> f64 {
    let at = |position| &estimates[plan.positions.iter().position(|at| *at == position).unwrap_or_default()];
    let (outer, further) =
        (at(0), (1..plan.sources.len()).map(|position| (&plan.sources[position], at(position))));
    // A sorted read ends when enough of its records have passed the conditions of the other tables.
    let passing = outer.rows * outer.share * further.clone().map(|(_, of)| of.share).product::<f64>();
    let wanted = if plan.is_grouped { plan.passes.len() } else { limit.unwrap_or(usize::MAX) };
    let part = if plan.passes.is_empty() { 1.0 } else { (wanted as f64 / passing).min(1.0) };
    // A table is read whole once that is cheaper than lookups.
    let looked_up = (part * outer.share * LOOKUP_COST as f64).min(1.0);
    let of_further = further.map(|(source, of)| match source.step.method {
        Method::Lookup => looked_up * of.rows,
        Method::Outer | Method::Hash => of.read,
    });
    part * outer.read + of_further.sum::<f64>()
}
