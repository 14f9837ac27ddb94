//! Checks the imports between the folders of the `table` crate.

use std::collections::BTreeMap;

use crate::tidy::{rust_files, workspace};

/// For each folder of `table`, the modules that its code must not name.
const FORBIDDEN: &[(&str, &[&str])] = &[
    ("directory", &["crate::admin", "crate::catalog", "crate::transaction::cross_group"]),
    ("schema", &["crate::admin", "crate::catalog", "crate::router", "crate::transaction"]),
    ("query", &["crate::admin", "crate::catalog", "crate::directory", "crate::transaction"]),
];

/// The files outside `admin` that may use it.
const ADMIN_USERS: &[&str] = &[
    "table/src/admin",
    "table/src/catalog.rs",
    "table/src/catalog/cluster.rs",
    "table/src/lib.rs",
    "table/src/router/remote/serve.rs",
];

/// The code of all crates without tests and comments, by its path below `crates`.
#[cfg(test)]
fn sources() -> BTreeMap<String, String> {
    let (root, mut files) = (workspace().join("crates"), Vec::new());
    rust_files(&root, &mut files);
    let read = |file: &std::path::PathBuf| {
        let path = file.strip_prefix(&root).unwrap().to_string_lossy().replace('\\', "/");
        let text = std::fs::read_to_string(file).unwrap().replace("pub(crate) mod tests", "mod tests");
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap().lines();
        (path, Vec::from_iter(code.filter(|line| !line.trim_start().starts_with("//"))).join("\n"))
    };
    files.iter().map(read).filter(|(path, _)| path.contains("/src/") && !path.ends_with("tests.rs")).collect()
}

#[test]
fn the_folders_of_the_table_crate_keep_their_order() {
    let mut found = Vec::new();
    for (path, code) in sources().iter().filter(|(path, _)| path.starts_with("table/")) {
        let mut forbidden: Vec<&&str> = Vec::new();
        for (folder, modules) in FORBIDDEN {
            forbidden.extend(
                modules
                    .iter()
                    .filter(|_| path["table/src/".len()..].split(['/', '.']).next() == Some(folder)),
            );
        }
        if !ADMIN_USERS.iter().any(|user| path.starts_with(user)) {
            forbidden.extend(&["crate::admin", ".admin()"]);
        }
        found.extend(
            forbidden.into_iter().filter(|name| code.contains(**name)).map(|name| format!("{path}: {name}")),
        );
    }
    assert!(found.is_empty(), "{found:#?}");
}
