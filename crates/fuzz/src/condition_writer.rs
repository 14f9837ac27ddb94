//! Serialises conditions to the text form of the match language. Mnemon itself has only a parser for it.

use mnemon_table::query::{Condition, Test};
use mnemon_table::schema::Schema;
use mnemon_term::{Term, json};

/// Writes a condition as text. Each object has one member, so the text is as deep as the condition.
pub(crate) fn write_condition(condition: &Condition, schema: &Schema, out: &mut Vec<u8>) {
    match condition {
        Condition::On(place, test) => {
            let name = schema.attributes()[usize::from(*place)].name();
            let (operator, operand) = operator_and_operand(test);
            let mut text = Vec::new();
            json::write(&operand, &mut text);
            member(name, out, |out| member(operator, out, |out| out.extend_from_slice(&text)));
        }
        Condition::And(conditions) => member("$and", out, |out| write_conditions(conditions, schema, out)),
        Condition::Or(conditions) => member("$or", out, |out| write_conditions(conditions, schema, out)),
        Condition::Not(condition) => member("$not", out, |out| write_condition(condition, schema, out)),
    }
}

/// Writes a JSON object with a single member.
fn member(name: &str, out: &mut Vec<u8>, value: impl FnOnce(&mut Vec<u8>)) {
    out.push(b'{');
    json::write(name, out);
    out.push(b':');
    value(out);
    out.push(b'}');
}

fn write_conditions(conditions: &[Condition], schema: &Schema, out: &mut Vec<u8>) {
    out.push(b'[');
    for (at, condition) in conditions.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write_condition(condition, schema, out);
    }
    out.push(b']');
}

fn operator_and_operand(test: &Test) -> (&'static str, Term) {
    match test {
        Test::Eq(term) => ("==", term.clone()),
        Test::Ne(term) => ("!=", term.clone()),
        Test::Lt(term) => ("<", term.clone()),
        Test::Le(term) => ("<=", term.clone()),
        Test::Gt(term) => (">", term.clone()),
        Test::Ge(term) => (">=", term.clone()),
        Test::Exact(term) => ("=:=", term.clone()),
        Test::In(terms) => ("in", Term::List(terms.clone())),
        Test::Prefix(bytes) => ("prefix", Term::from(bytes.clone())),
        Test::Exists(exists) => ("exists", Term::from(*exists)),
    }
}
