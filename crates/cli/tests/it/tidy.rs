//! Checks the workspace's sources against the file and layering rules in `CONTRIBUTING.md`.
//!
//! Each rule is a pure function from a path and a text to violations, so it can be tested on a text that
//! breaks it. Rules that rustfmt and clippy enforce are not repeated.

use std::fs;
use std::path::{Path, PathBuf};

/// The workspace crates that each crate may depend on. Crates reachable through these count as lower layers.
const LAYERS: &[(&str, &[&str])] = &[
    ("allocator", &[]),
    ("derive", &[]),
    ("protobuf-build", &[]),
    ("channels", &["platform"]),
    ("term", &[]),
    ("platform", &[]),
    ("disc", &["platform"]),
    ("otp", &[]),
    ("tls", &[]),
    ("script", &["platform"]),
    ("links", &["platform", "tls"]),
    ("etf", &["term"]),
    ("distribution", &["otp"]),
    ("store", &["derive", "disc", "platform", "term"]),
    ("rdb", &["store"]),
    ("control", &["store"]),
    ("table", &["control", "derive", "platform", "store", "term"]),
    ("mnesia", &["etf", "table", "term"]),
    ("replica", &["control", "derive", "disc", "platform", "store"]),
    ("eventual", &["store", "term"]),
    ("backup", &["disc", "platform", "table", "store", "term", "tls"]),
    ("api", &["backup"]),
    ("resp", &["channels", "derive", "otp", "platform", "rdb", "script", "table", "store", "term", "tls"]),
    ("http", &["api", "backup", "otp", "platform", "table", "store", "term", "tls"]),
    ("line", &["otp", "table", "store", "term"]),
    ("erlang", &["etf", "otp", "platform", "table", "store", "term"]),
    (
        "cluster",
        &[
            "api",
            "channels",
            "control",
            "derive",
            "disc",
            "distribution",
            "eventual",
            "links",
            "otp",
            "platform",
            "replica",
            "store",
            "table",
        ],
    ),
    (
        "node",
        &[
            "api",
            "backup",
            "channels",
            "links",
            "cluster",
            "derive",
            "disc",
            "distribution",
            "erlang",
            "http",
            "line",
            "otp",
            "platform",
            "resp",
            "table",
            "store",
            "term",
            "tls",
        ],
    ),
    ("mnemon", &["backup", "channels", "derive", "distribution", "node", "otp", "table", "store", "term"]),
    ("http-cache", &["mnemon", "tls"]),
    ("servers", &["mnemon"]),
    (
        "cli",
        &[
            "allocator",
            "backup",
            "etf",
            "erlang",
            "http",
            "http-cache",
            "mnesia",
            "platform",
            "rdb",
            "resp",
            "node",
            "mnemon",
            "table",
            "term",
            "tls",
        ],
    ),
    ("testkit", &["disc", "platform", "store", "table", "term"]),
    (
        "simulator",
        &[
            "allocator",
            "backup",
            "control",
            "disc",
            "http",
            "mnemon",
            "node",
            "platform",
            "resp",
            "servers",
            "testkit",
            "store",
            "table",
            "term",
        ],
    ),
    ("shared-build", &["cluster", "mnemon"]),
    ("fuzz", &["etf", "rdb", "resp", "script", "store", "table", "term"]),
    (
        "bench",
        &[
            "allocator",
            "http-cache",
            "mnemon",
            "node",
            "otp",
            "platform",
            "resp",
            "servers",
            "table",
            "store",
            "term",
            "testkit",
            "tls",
        ],
    ),
];

/// Crates that any tests may depend on, in addition to the layers below the crate under test.
const FOR_TESTS: &[&str] = &["testkit", "bench"];

/// Allowed dev-dependencies on crates that are not in a lower layer, each with its reason.
const SIDEWAYS_IN_TESTS: &[(&str, &str)] = &[
    // Enables its own optional features.
    ("mnemon", "mnemon"),
    // The checkers are tested on real commits of the command layer.
    ("testkit", "resp"),
    // Groups are tested through a catalog, as their users access them.
    ("replica", "table"),
    // Replies are compared with those of Redis on a whole cluster, too.
    ("resp", "node"),
];

/// Crates that must access rows only through the catalog and its tables.
const ABOVE_TABLES: &[&str] = &["backup", "cli", "erlang", "http", "line", "mnemon", "resp"];

/// The internals below the tables: types of the `store` crate, and calls that return them.
const STORE_INTERNALS: (&[&str], &[&str]) =
    (&["Store", "TableReplica", "Replica"], &[".local_store(", ".store()", ".copy()"]);

/// The files of `node` that may use the local store, because they manage the data directory.
const LOCAL_STORE: &[&str] = &["crates/node/src/disc.rs", "crates/node/src/disc/rows.rs"];

const BANNED_NAMES: &[&str] = &["mod", "utils", "util", "common", "misc", "helper", "helpers", "manager"];

const MAX_LINES: usize = 800;

/// Files that may be longer, each with the reason.
const LONG_FILES: &[(&str, &str)] = &[];

/// The call that makes a test slow and flaky. It is split in two so that this file passes its own check.
const SLEEP_CALL: &str = concat!("sle", "ep(");

/// Whether a line calls `SLEEP_CALL`, as opposed to a function whose name only ends the same way.
fn waits_blindly(code: &str) -> bool {
    let is_name = |before: char| before.is_alphanumeric() || before == '_';
    code.match_indices(SLEEP_CALL).any(|(at, _)| !code[..at].ends_with(is_name))
}

/// Violations of the rules on one source file; `path` is relative to the workspace and uses `/`.
fn check_source(path: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let name = path.rsplit('/').next().unwrap_or(path).trim_end_matches(".rs");
    if name == "mod" {
        found.push(format!("{path}: `foo.rs` stands beside `foo/`; there is no mod.rs"));
    } else if BANNED_NAMES.contains(&name) {
        found.push(format!("{path}: a file named `{name}` says nothing: name it after what it owns"));
    }
    if !text.trim_start().starts_with("//!") {
        found.push(format!(
            "{path}: must open with `//!`: what it owns, what stays true, what it leaves to others"
        ));
    }
    let lines = text.lines().count();
    if lines > MAX_LINES && !LONG_FILES.iter().any(|(long, _)| *long == path) {
        found.push(format!(
            "{path}: {lines} lines; split files past {MAX_LINES}, or give a reason in LONG_FILES"
        ));
    }
    let mut in_tests = path.contains("/tests/") || name == "tests";
    for (number, line) in text.lines().enumerate() {
        in_tests |= line.trim_start().starts_with("#[cfg(test)]");
        let code = line.split("//").next().unwrap_or(line);
        if in_tests && waits_blindly(code) {
            found.push(format!(
                "{path}:{}: a test waits for a condition with a deadline, never blindly",
                number + 1
            ));
        }
    }
    found
}

/// Violations of the boundary between the tables and the stores that keep their rows.
fn check_boundary(path: &str, text: &str) -> Vec<String> {
    let Some((name, _)) = path.strip_prefix("crates/").and_then(|path| path.split_once("/src/")) else {
        return Vec::new();
    };
    let code: String =
        text.lines().flat_map(|line| [line.split("//").next().unwrap_or(line), "\n"]).collect();
    let (names, calls) = STORE_INTERNALS;
    let mut found: Vec<&str> = Vec::new();
    if ABOVE_TABLES.contains(&name) {
        found.extend(calls.iter().filter(|call| code.contains(**call)));
        let named: Vec<&str> = code.split("mnemon_store::").skip(1).flat_map(path_words).collect();
        found.extend(names.iter().filter(|name| named.contains(name)));
    } else if ["cluster", "node"].contains(&name) && !LOCAL_STORE.contains(&path) {
        found.extend(calls.iter().filter(|call| code.contains(**call)));
    }
    let refused = |what| format!("{path}: `{what}` is behind the tables: ask `Catalog` or `Table` instead");
    found.into_iter().map(refused).collect()
}

/// The segments of the Rust path at the start of `code`, including the names in a trailing `{...}` list.
fn path_words(code: &str) -> impl Iterator<Item = &str> {
    let is_word = |char: char| char.is_alphanumeric() || char == '_';
    let end = code.find(|char| !is_word(char) && char != ':').unwrap_or(code.len());
    let end = if code[end..].starts_with('{') { code.find(';').unwrap_or(code.len()) } else { end };
    code[..end].split(move |char| !is_word(char))
}

/// The workspace's crates that `text`, a `Cargo.toml`, depends on, and whether only its tests do.
fn workspace_dependencies(text: &str) -> Vec<(&str, bool)> {
    let mut found = Vec::new();
    let mut section = "";
    for line in text.lines().map(str::trim) {
        let key = if let Some(header) = line.strip_prefix('[') {
            let header = header.trim_end_matches(']');
            // `[dependencies.mnemon-term]` is a section and a dependency at once.
            match header.rsplit_once("dependencies.") {
                Some((kind, name)) => {
                    section = if kind.ends_with("dev-") { "dev-dependencies" } else { "dependencies" };
                    name
                }
                None => {
                    section = header;
                    continue;
                }
            }
        } else {
            line.split(['.', '=', ' ']).next().unwrap_or("")
        };
        if section.ends_with("dependencies") && (key == "mnemon" || key.starts_with("mnemon-")) {
            found.push((key.strip_prefix("mnemon-").unwrap_or(key), section.ends_with("dev-dependencies")));
        }
    }
    found
}

fn allowed(crate_name: &str) -> Option<&'static [&'static str]> {
    LAYERS.iter().find(|(name, _)| *name == crate_name).map(|(_, below)| *below)
}

/// Whether `crate_name` transitively depends on `other`. The depth limit guards against a cycle in the table.
fn is_below(crate_name: &str, other: &str, depth: usize) -> bool {
    depth <= LAYERS.len()
        && allowed(crate_name)
            .is_some_and(|below| below.iter().any(|name| *name == other || is_below(name, other, depth + 1)))
}

/// Violations of the layering by the crate `name` whose manifest is `text`.
fn check_manifest(name: &str, text: &str) -> Vec<String> {
    let Some(below) = allowed(name) else {
        return vec![format!("crates/{name}/Cargo.toml: no layer is set for `{name}`: add it to LAYERS")];
    };
    let mut found = Vec::new();
    for (other, only_tests) in workspace_dependencies(text) {
        let fine = if only_tests {
            FOR_TESTS.contains(&other)
                || SIDEWAYS_IN_TESTS.contains(&(name, other))
                || is_below(name, other, 0)
        } else {
            below.contains(&other)
        };
        if !fine {
            let section = if only_tests { "dev-dependencies" } else { "dependencies" };
            found.push(format!(
                "crates/{name}/Cargo.toml: `{name}` must not have `{other}` in [{section}]; allowed: {below:?}"
            ));
        }
    }
    found
}

pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .expect("the workspace stands two levels up")
}

/// All `.rs` files below `directory`, without following links or entering build output.
pub(crate) fn rust_files(directory: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a source directory can be read") {
        let entry = entry.expect("a directory entry can be read");
        let kind = entry.file_type().expect("an entry has a type");
        if kind.is_dir() && entry.file_name() != "target" {
            rust_files(&entry.path(), into);
        } else if kind.is_file() && entry.path().extension().is_some_and(|extension| extension == "rs") {
            into.push(entry.path());
        }
    }
}

#[test]
fn every_source_file_keeps_the_rules() {
    let root = workspace();
    let mut files = Vec::new();
    rust_files(&root.join("crates"), &mut files);
    files.sort();
    assert!(files.len() > LAYERS.len(), "only {} files found below {}", files.len(), root.display());
    let mut found = Vec::new();
    let mut paths = Vec::new();
    for file in &files {
        let path = file.strip_prefix(&root).expect("below the root").to_string_lossy().replace('\\', "/");
        let text = fs::read_to_string(file).expect("a source file is UTF-8");
        found.extend(check_source(&path, &text));
        found.extend(check_boundary(&path, &text));
        paths.push(path);
    }
    let stale = LONG_FILES.iter().filter(|(long, _)| !paths.iter().any(|path| path == long));
    found.extend(stale.map(|(long, _)| format!("{long}: stands in LONG_FILES but does not exist")));
    assert!(found.is_empty(), "{} violations:\n{}", found.len(), found.join("\n"));
}

#[test]
fn every_crate_keeps_to_its_layer() {
    let mut found = Vec::new();
    for entry in fs::read_dir(workspace().join("crates")).expect("crates/ can be read") {
        let directory = entry.expect("a directory entry can be read").path();
        let name = directory.file_name().expect("a crate has a name").to_string_lossy().into_owned();
        if let Ok(text) = fs::read_to_string(directory.join("Cargo.toml")) {
            found.extend(check_manifest(&name, &text));
        }
    }
    assert!(found.is_empty(), "{} violations:\n{}", found.len(), found.join("\n"));
}

#[test]
fn each_file_rule_detects_a_violation() {
    let good = "//! Owns rows.\nfn f() {}\n";
    assert_eq!(check_source("crates/store/src/rows.rs", good), Vec::<String>::new());
    for name in BANNED_NAMES {
        assert_eq!(check_source(&format!("crates/store/src/{name}.rs"), good).len(), 1, "{name}");
    }
    assert_eq!(check_source("crates/store/src/rows.rs", "use std::fs;\n//! Late.\n").len(), 1);
    assert_eq!(check_source("crates/store/src/rows.rs", &"//! Long.\n".repeat(MAX_LINES)).len(), 0);
    assert_eq!(check_source("crates/store/src/rows.rs", &"//! Long.\n".repeat(MAX_LINES + 1)).len(), 1);
    let wait = format!("//! Rows.\nfn f() {{ {SLEEP_CALL}1) }}\n");
    assert_eq!(check_source("crates/store/src/rows.rs", &wait).len(), 0);
    assert_eq!(check_source("crates/store/tests/it/rows.rs", &wait).len(), 1);
    let other = format!("//! Rows.\nfn f() {{ self.offer_{SLEEP_CALL}1) }}\n");
    assert_eq!(check_source("crates/store/tests/it/rows.rs", &other).len(), 0);
    let inline = format!("//! Rows.\n#[cfg(test)]\nmod tests {{\n    fn f() {{ {SLEEP_CALL}1) }}\n}}\n");
    assert_eq!(check_source("crates/store/src/rows.rs", &inline).len(), 1);
}

#[test]
fn store_internals_are_rejected_above_the_table_layer() {
    let listen_address = "crates/resp/src/client.rs";
    for reach in [
        "use mnemon_store::Store;",
        "use mnemon_store::{\n    Op, Row,\n    TableReplica,\n};",
        "fn f(store: &mnemon_store::Store) {}",
        "use mnemon_store::replica::{Replica, CommitResult};",
        "fn f() { catalog.local_store().clock(); }",
        "fn f() { table.copy().len(); }",
    ] {
        assert_eq!(check_boundary(listen_address, reach).len(), 1, "{reach}");
        assert_eq!(
            check_boundary("crates/table/src/table_version.rs", reach),
            Vec::<String>::new(),
            "{reach}"
        );
    }
    for fine in [
        "use mnemon_store::{Op, StoreError};\nfn f() { refuse(TableError::Store(cause)) }",
        "// As `mnemon_store::Store` does.\nfn f() { flag.store(true, Relaxed) }",
    ] {
        assert_eq!(check_boundary(listen_address, fine), Vec::<String>::new(), "{fine}");
    }
    let local = "fn f() { catalog.local_store().checkpoint(directory); }";
    assert_eq!(check_boundary("crates/node/src/node_monitor.rs", local).len(), 1);
    assert_eq!(check_boundary(LOCAL_STORE[0], local), Vec::<String>::new());
}

#[test]
fn a_dependency_upwards_is_refused_however_it_is_written() {
    for up in [
        "[dependencies]\nmnemon-table.workspace = true\n",
        "[dependencies]\nmnemon-table = { path = \"../table\" }\n",
        "[dependencies.mnemon-table]\nworkspace = true\n",
        "[target.'cfg(unix)'.dependencies]\nmnemon-table.workspace = true\n",
        "[build-dependencies]\nmnemon-table.workspace = true\n",
        "[dev-dependencies]\nmnemon-table.workspace = true\n",
        "[dependencies]\nmnemon-testkit.workspace = true\n",
        "[dependencies]\nmnemon = { workspace = true }\n",
    ] {
        assert_eq!(check_manifest("store", up).len(), 1, "{up}");
    }
    for fine in [
        "[dependencies]\nmnemon-term.workspace = true\n",
        "[dev-dependencies]\nmnemon-testkit.workspace = true\n",
        "[package]\nname = \"mnemon-store\"\n",
    ] {
        assert_eq!(check_manifest("store", fine), Vec::<String>::new(), "{fine}");
    }
    assert_eq!(check_manifest("cli", "[dev-dependencies]\nmnemon-resp.workspace = true\n").len(), 0);
    assert_eq!(check_manifest("new", "").len(), 1, "a crate without a layer");
}
