//! One clause of a match specification: `{Head, Guards, Body}`.

use mnemon_table::Object;
use mnemon_term::{RecordRef, Term};

use super::evaluation::Scope;
use super::expression::Expression;
use super::head::{Head, Variables};
use super::{Equality, as_proper_list, as_tuple, bad_query};
use crate::answer::{self, ErrorReply};
use crate::reason::Reason;

#[derive(Clone, Debug)]
pub(super) struct Clause {
    pub(super) head: Head,
    pub(super) guards: Vec<Expression>,
    variables: Variables,
    pub(super) result: Expression,
    equality: Equality,
}

impl Clause {
    /// The clause `{Pattern, [], ['$_']}`.
    pub(super) fn from_pattern(pattern: &Term, equality: Equality) -> Result<Self, ErrorReply> {
        let mut variables = Variables::new();
        let head = Head::parse(pattern, &mut variables)?;
        Ok(Self { head, guards: Vec::new(), variables, result: Expression::Record, equality })
    }

    /// Parses a match specification.
    pub(super) fn parse_all(specs: &Term, equality: Equality) -> Result<Vec<Self>, ErrorReply> {
        as_proper_list(specs)
            .ok_or_else(malformed)?
            .iter()
            .map(|clause| Self::parse(clause, equality))
            .collect()
    }

    fn parse(clause: &Term, equality: Equality) -> Result<Self, ErrorReply> {
        let Some([head, guards, body]) = as_tuple(clause) else { return Err(malformed()) };
        let clause = Self::from_pattern(head, equality)?;
        let parse = |list: &Term| {
            Expression::parse_all(as_proper_list(list).ok_or_else(malformed)?, &clause.variables)
        };
        // Expressions have no side effects, so only the last one of the body matters.
        let (guards, result) = (parse(guards)?, parse(body)?.pop().ok_or_else(malformed)?);
        Ok(Self { guards, result, ..clause })
    }

    /// Returns the bound variables if the record matches the head and passes the guards.
    ///
    /// # Errors
    /// `too_large` if a guard exceeds the memory limit.
    pub(super) fn bind<'a>(
        &'a self,
        table: &'a str,
        record: RecordRef<'a>,
    ) -> Result<Option<Scope<'a>>, ErrorReply> {
        let Some(values) = self.head.bind(table, record, self.equality) else { return Ok(None) };
        let scope = Scope::new(table, record, &self.variables, values, self.equality);
        for guard in &self.guards {
            if !scope.passes(guard)? {
                return Ok(None);
            }
        }
        Ok(Some(scope))
    }

    /// Encodes the result for a matching record.
    pub(super) fn write(
        &self,
        table: &str,
        object: &Object,
        scope: &Scope<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorReply> {
        if matches!(self.result, Expression::Record) {
            return answer::record(table, object.record(), out);
        }
        let result = scope.result(&self.result)?;
        mnemon_etf::encode_bare(result.view(), out)
            .map_err(|cause| ErrorReply::new(Reason::TooLarge, cause.to_string()))
    }
}

fn malformed() -> ErrorReply {
    bad_query("a match specification must be a list of {Head, Guards, [Result]}")
}
