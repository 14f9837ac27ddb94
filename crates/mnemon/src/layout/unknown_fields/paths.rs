//! Names the fields of a value that a type does not know.

use mnemon_term::{Record, Term, TermRef};

use super::detection::Detector;
use super::{elements, has_map};
use crate::layout::variants::head;

/// For each unknown field, the variants, fields and map keys that lead to it, joined by dots. `recoded` gives the value
/// as the type writes it, and `recode` does the same for any term.
pub(in crate::layout) fn unknown_paths(
    stored: &Term,
    recoded: impl FnOnce() -> Option<Term>,
    recode: &dyn Fn(&Term) -> Option<Record>,
) -> Vec<String> {
    let mut paths = Vec::new();
    if let Some(recoded) = has_map(stored).then(recoded).flatten() {
        match (Detector { stored, recode }).known_part(&recoded) {
            Ok(Some(known)) => collect(stored, &known, &mut Vec::new(), &mut paths),
            Ok(None) => {}
            Err(_) => paths.push("(a field in the key of a map)".to_owned()),
        }
    }
    paths
}

fn collect(stored: &Term, known: &Term, path: &mut Vec<String>, paths: &mut Vec<String>) {
    if let (Term::Map(stored), Term::Map(known)) = (stored, known) {
        for (key, value) in stored {
            path.push(key.as_str().map_or_else(|| key.to_string(), str::to_owned));
            match known.get(key) {
                Some(known) => collect(value, known, path, paths),
                None => paths.push(path.join(".")),
            }
            path.pop();
        }
    }
    let depth = path.len();
    if let TermRef::Tuple(parts) = stored.view() {
        path.extend(head(parts).map(|(variant, _)| variant.to_owned()));
    }
    for (stored, known) in elements(stored).iter().zip(elements(known)) {
        collect(stored, known, path, paths);
    }
    path.truncate(depth);
}
