//! The two meanings of a CSV field such as `"7"`, quotes included: that text, or the JSON that an export writes.

use std::str::FromStr;

use crate::error::BackupError;

/// How to read a CSV field that an export would have written for another value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quotes {
    /// As text, with its quotes. This suits files from other programs.
    Keep,
    /// As JSON. This suits exports without the marker column.
    Json,
}

impl FromStr for Quotes {
    type Err = BackupError;

    /// # Errors
    /// `Unsupported` for anything but `keep` and `json`.
    fn from_str(text: &str) -> Result<Self, BackupError> {
        match text {
            "keep" => Ok(Self::Keep),
            "json" => Ok(Self::Json),
            _ => {
                Err(BackupError::Unsupported(format!("unknown meaning of quotes {text:?}; use keep or json")))
            }
        }
    }
}

/// The message for a field whose meaning no option or marker decides.
pub(super) fn refusal(field: &[u8]) -> String {
    let shown = String::from_utf8_lossy(field.get(..40).unwrap_or(field));
    format!(
        "the quotes in {shown} are ambiguous; pass --quotes keep if they are part of the text, or --quotes json if \
         Mnemon exported this file"
    )
}
