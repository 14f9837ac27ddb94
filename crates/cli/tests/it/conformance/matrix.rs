//! Generates the tables of `docs/reference/features.md` from the features and their limitations.

use std::fmt::Write as _;
use std::path::Path;

use mnemon_testkit::conformance::{FrontEnd, Placement, limitations};

use super::{Feature, features};

/// The generated part of the page follows this line.
const MARK: &str = "<!-- The rest of this page is generated. -->\n";

fn cell(feature: &Feature, placement: Placement) -> String {
    let find = |has_replica| {
        let is_possible = placement.replica_cases().contains(&has_replica);
        limitations::find(feature, placement, has_replica).filter(|_| is_possible)
    };
    let (text, limitation) = match (find(true), find(false)) {
        (None, None) => return "yes".to_owned(),
        (None, Some(limitation)) => ("replica", limitation),
        (Some(limitation), _) => ("no", limitation),
    };
    format!("[{text}](#{})", limitation.title.to_lowercase().replace(' ', "-"))
}

fn generate(features: &[Feature]) -> Result<String, std::fmt::Error> {
    let mut page = String::new();
    for front_end in FrontEnd::ALL {
        let titles = Placement::ALL.map(Placement::title).join(" | ");
        let rule = "|---".repeat(Placement::ALL.len() + 1);
        writeln!(page, "\n## {}\n\n| Feature | {titles} |\n{rule}|", front_end.title())?;
        for feature in features.iter().filter(|feature| feature.front_end == front_end) {
            let cells = Placement::ALL.map(|placement| cell(feature, placement)).join(" | ");
            writeln!(page, "| {} | {cells} |", feature.name)?;
        }
    }
    writeln!(page, "\n## Limitations")?;
    for limitation in limitations::ALL {
        writeln!(page, "\n### {}\n\n{}", limitation.title, limitation.reason)?;
    }
    Ok(page)
}

#[test]
fn the_feature_matrix_is_up_to_date() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/features.md");
    let page = std::fs::read_to_string(&file).unwrap();
    let (introduction, found) = page.split_once(MARK).unwrap();
    let generated = generate(&features()).unwrap();
    if std::env::var_os("MNEMON_BLESS").is_some() {
        return std::fs::write(file, [introduction, MARK, &generated].concat()).unwrap();
    }
    assert!(found == generated, "update it with `MNEMON_BLESS=1 cargo test -p mnemon-cli feature_matrix`");
}

#[test]
fn every_limitation_names_existing_features() {
    let features = features();
    for (front_end, name) in limitations::ALL.iter().flat_map(|limitation| limitation.features) {
        let is_named = |feature: &Feature| (feature.front_end, feature.name) == (*front_end, *name);
        assert!(features.iter().any(is_named), "{front_end:?} has no feature {name}");
    }
}
