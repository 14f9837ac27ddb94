//! Keeps a spreadsheet from evaluating exported text as a formula.
//!
//! Such text gets a leading apostrophe, and so does text that already has one. The empty column [`ESCAPED`] marks
//! the file, so an import removes these apostrophes and leaves those of all other files.

/// The column that marks an export. No attribute can have this name.
pub(super) const ESCAPED: &str = "$escaped";

/// Some spreadsheets also accept the full-width forms.
const FORMULA_SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

fn needs_escape(field: &[u8]) -> bool {
    let text = String::from_utf8_lossy(field);
    text.starts_with(['\'', '\t', '\r', '\n']) || text.trim_start().starts_with(FORMULA_SIGNS)
}

pub(super) fn escape(field: &mut Vec<u8>) {
    if needs_escape(field) {
        field.insert(0, b'\'');
    }
}

pub(super) fn unescape(field: &[u8]) -> &[u8] {
    field.strip_prefix(b"'").filter(|rest| needs_escape(rest)).unwrap_or(field)
}
