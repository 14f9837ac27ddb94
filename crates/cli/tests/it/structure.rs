//! Checks the sizes of types and the imports between folders, which the limits on single files cannot see.

use std::collections::BTreeMap;

use crate::tidy::{rust_files, workspace};

/// The most methods that a type may have, and the most files over which they may be spread.
const TYPE_LIMIT: (usize, usize) = (100, 15);

/// The types that exceed this limit, with their own. Lower these numbers, but never raise them.
const LARGE_TYPES: &[(&str, (usize, usize))] = &[
    ("cluster::GroupController", (100, 24)),
    ("mnemon::Table", (95, 16)),
    ("replica::Engine", (120, 20)),
    ("resp::Session", (175, 27)),
    ("store::Store", (160, 26)),
    ("store::TableReplica", (135, 20)),
    ("table::Admin", (190, 36)),
    ("table::Catalog", (120, 18)),
    ("table::LocalTable", (105, 22)),
    ("table::TableVersion", (180, 27)),
];

/// The name of the files with forwarders, which do not count.
const COMPAT: &str = "/compat.rs";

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
    "table/src/catalog/compat.rs",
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
        let text = std::fs::read_to_string(file).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap().lines();
        (path, Vec::from_iter(code.filter(|line| !line.trim_start().starts_with("//"))).join("\n"))
    };
    files.iter().map(read).filter(|(path, _)| path.contains("/src/") && !path.ends_with("tests.rs")).collect()
}

/// The number of methods in the inherent `impl` blocks of each type. Relies on the formatting of rustfmt.
fn methods_by_type(code: &str) -> BTreeMap<&str, usize> {
    let (mut counts, mut current) = (BTreeMap::new(), None);
    for line in code.lines() {
        if let Some(head) = line.strip_prefix("impl").filter(|_| !line.contains(" for ")) {
            let name =
                if head.starts_with('<') { head.split_once("> ").map(|(_, rest)| rest) } else { Some(head) };
            current = name.and_then(|name| name.trim_start().split(['<', ' ']).next());
        } else if line == "}" {
            current = None;
        } else if let Some((name, item)) = current.zip(line.strip_prefix("    "))
            && !item.starts_with(' ')
            && item.split(' ').any(|word| word == "fn")
        {
            *counts.entry(name).or_default() += 1;
        }
    }
    counts
}

#[test]
fn methods_are_counted_by_type() {
    let code = "impl<T> Table<T> {\n    pub fn one() {\n        fn inner() {}\n    }\n    async fn two() {}\n}\nimpl Drop for Table {\n    fn drop() {}\n}\n";
    assert_eq!(methods_by_type(code), [("Table", 2)].into());
}

#[test]
fn no_type_outgrows_its_limit() {
    let mut sizes = BTreeMap::<String, (usize, usize)>::new();
    for (path, code) in sources().iter().filter(|(path, _)| !path.ends_with(COMPAT)) {
        for (name, methods) in methods_by_type(code) {
            let size = sizes.entry(format!("{}::{name}", path.split('/').next().unwrap())).or_default();
            *size = (size.0 + methods, size.1 + 1);
        }
    }
    assert!(
        LARGE_TYPES.iter().all(|(name, _)| sizes.contains_key(*name)),
        "LARGE_TYPES names an unknown type"
    );
    sizes.retain(|name, (methods, files)| {
        let limit =
            LARGE_TYPES.iter().find(|(large, _)| large == name).map_or(TYPE_LIMIT, |(_, limit)| *limit);
        *methods > limit.0 || *files > limit.1
    });
    assert!(sizes.is_empty(), "these types have too many methods or files; split them: {sizes:?}");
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
