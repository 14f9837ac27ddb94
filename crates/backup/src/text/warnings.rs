//! Detects CSV columns whose numbers are not imported as the user probably expects.

use mnemon_table::schema::AttributeType;
use mnemon_term::TermRef;

use super::encoding::utf8;
use super::number::{Number, NumberFormat};
use super::whole_numbers::exact_float;

/// The findings for one column, each with the first line that shows it.
#[derive(Clone, Default)]
pub(super) struct ColumnFindings {
    number: Option<u64>,
    text: Option<u64>,
    /// A number such as `5.50` that was read as text.
    decimal_text: Option<u64>,
    rounded: Option<u64>,
}

impl ColumnFindings {
    /// Records that `field` was read as `term`.
    pub(super) fn observe(
        &mut self,
        line: u64,
        field: &[u8],
        term: TermRef<'_>,
        takes: AttributeType,
        numbers: NumberFormat,
    ) {
        let number = || Number::read(utf8(field).ok()?, numbers).ok();
        match (takes, term) {
            (AttributeType::Any, TermRef::Int(_) | TermRef::Float(_)) => {
                self.number = self.number.or(Some(line))
            }
            (AttributeType::Any, TermRef::Binary(_)) => {
                self.text = self.text.or(Some(line));
                if self.decimal_text.is_none()
                    && field.iter().all(|byte| b"0123456789+-.,".contains(byte))
                    && number().is_some_and(|number| number.as_written().contains('.'))
                {
                    self.decimal_text = Some(line);
                }
            }
            // Smaller integers are below 2^53, so a float holds them exactly.
            (AttributeType::Float, TermRef::Float(float)) if float.abs() > 9e15 && self.rounded.is_none() => {
                let digits = number().and_then(|number| number.as_integer());
                self.rounded = digits.is_some_and(|digits| exact_float(&digits).is_none()).then_some(line);
            }
            _ => {}
        }
    }

    pub(super) fn warning(&self, name: &str) -> Option<String> {
        if let Some(line) = self.rounded {
            return Some(format!(
                "column {name} has integers that were rounded to floats (line {line}); to keep all digits, \
                 create the table with {name}:number in ATTRS and import again"
            ));
        }
        let found = match (self.number, self.text, self.decimal_text) {
            (Some(number), Some(text), _) => format!("both numbers (line {number}) and text (line {text})"),
            (_, _, Some(line)) => format!("text, although it has numbers (line {line})"),
            _ => return None,
        };
        Some(format!(
            "column {name} has no type and was read as {found}. Any text compares greater than any number; \
             create the table with {name}:number or {name}:string in ATTRS and import again"
        ))
    }
}
