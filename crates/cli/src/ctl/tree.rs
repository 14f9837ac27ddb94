//! Draws the process tree, with one line per process below its parent.

use mnemon_http::api::{Process, Tree};

use crate::output::{human_bytes, human_seconds, printable, table};

/// The maximum depth drawn. Deeper processes are shown only as a count below their parent.
const MAX_DEPTH: usize = 64;

/// The number of columns per process.
const COLUMNS: usize = 11;

/// Renders the tree as text.
pub(super) fn draw(tree: &Tree) -> String {
    let mut rows = Vec::new();
    for process in &tree.processes {
        push(&mut rows, process, "", "", 0);
    }
    let header: [&str; COLUMNS] = [
        "process",
        "pid",
        "kind",
        "module",
        "mailbox",
        "handled",
        "links",
        "monitors",
        "memory",
        "age",
        "last exit",
    ];
    let mut drawn = format!("{}{} processes\n", table(&header, rows.into_iter()), tree.count);
    if !tree.global_names.is_empty() {
        let rows = tree.global_names.iter().map(|of| vec![printable(&of.name), printable(&of.node)]);
        drawn.push_str(&format!("\n{}", table(&["global name", "node"], rows)));
    }
    if !tree.groups.is_empty() {
        let rows = tree.groups.iter();
        let rows = rows.map(|of| vec![printable(&of.group), printable(&of.node), of.members.to_string()]);
        drawn.push_str(&format!("\n{}", table(&["group", "node", "members"], rows)));
    }
    drawn
}

/// Adds rows for a process and its descendants. `own` is the prefix of its name, and `below` that of its
/// children. Recurses no deeper than [`MAX_DEPTH`].
fn push(rows: &mut Vec<Vec<String>>, process: &Process, own: &str, below: &str, depth: usize) {
    let name = process.child.as_ref().or(process.name.as_ref()).unwrap_or(&process.module);
    let last_exit = process.last_exit.as_deref().unwrap_or("-");
    rows.push(vec![
        format!("{own}{}", printable(name)),
        process.pid.clone(),
        printable(&process.kind),
        printable(&process.module),
        process.mailbox.to_string(),
        process.handled.to_string(),
        process.links.to_string(),
        process.monitors.to_string(),
        human_bytes(process.memory),
        human_seconds(process.uptime_ms / 1_000),
        printable(last_exit),
    ]);
    let shown = if depth < MAX_DEPTH { process.children.as_slice() } else { &[] };
    let hidden = process.hidden + (process.children.len() - shown.len()) as u64;
    for (place, child) in shown.iter().enumerate() {
        let is_last = place + 1 == shown.len() && hidden == 0;
        let (branch, trunk) = if is_last { ("└── ", "    ") } else { ("├── ", "│   ") };
        push(rows, child, &format!("{below}{branch}"), &format!("{below}{trunk}"), depth + 1);
    }
    if hidden > 0 {
        let mut row = vec![String::new(); COLUMNS];
        row[0] = format!("{below}└── {hidden} more");
        rows.push(row);
    }
}

#[cfg(test)]
mod tests {
    use mnemon_http::api::{GlobalName, ProcessGroup};

    use super::*;

    fn process(child: &str, children: Vec<Process>) -> Process {
        Process {
            pid: "<1.1>".to_owned(),
            child: Some(child.to_owned()),
            name: None,
            kind: "gen_server".to_owned(),
            module: "shop::Basket".to_owned(),
            mailbox: 0,
            handled: 7,
            links: 1,
            monitors: 3,
            memory: 512,
            busy_us: 0,
            uptime_ms: 61_000,
            last_exit: None,
            children,
            hidden: 0,
        }
    }

    fn tree_of(top: Process, count: u64) -> Tree {
        Tree { processes: vec![top], count, global_names: Vec::new(), groups: Vec::new() }
    }

    #[test]
    fn each_process_is_drawn_below_its_parent() {
        let workers = vec![process("worker-0", Vec::new()), process("door-0", Vec::new())];
        let mut resp = process("resp", workers);
        resp.hidden = 3;
        let tree = tree_of(process("node", vec![process("http", Vec::new()), resp]), 8);
        let text = draw(&tree);
        let names: Vec<&str> = text
            .lines()
            .filter_map(|line| line.split("  ").map(str::trim_end).find(|word| !word.is_empty()))
            .collect();
        let drawn = names.join("\n");
        let expected = "node\n├── http\n└── resp\n";
        assert!(drawn.contains(expected), "{text}");
        let first: Vec<&str> =
            text.lines().find(|line| line.contains("<1.1>")).unwrap_or_default().split_whitespace().collect();
        assert_eq!(first[5..8], ["7", "1", "3"], "handled, links, monitors: {text}");
        assert!(text.contains("    ├── worker-0") && text.contains("    └── 3 more"), "{text}");
        assert!(text.ends_with("8 processes\n"), "{text}");
    }

    #[test]
    fn a_tree_that_is_too_deep_is_cut() {
        let deep = (0..500).fold(process("leaf", Vec::new()), |below, _| process("p", vec![below]));
        let text = draw(&tree_of(deep, 501));
        assert!(text.contains("1 more"), "{text}");
    }

    #[test]
    fn global_names_and_groups_stand_below_the_processes() {
        let mut tree = tree_of(process("node", Vec::new()), 1);
        tree.global_names.push(GlobalName { name: "counter".to_owned(), node: "n2".to_owned() });
        tree.groups.push(ProcessGroup { group: "readers".to_owned(), node: "n3".to_owned(), members: 4 });
        let text = draw(&tree);
        let (_, rest) = text.split_once("1 processes\n").unwrap();
        let words: Vec<&str> = rest.split_whitespace().filter(|word| !word.starts_with('─')).collect();
        assert_eq!(words[..5], ["GLOBAL", "NAME", "NODE", "counter", "n2"], "{text}");
        assert_eq!(words[5..], ["GROUP", "NODE", "MEMBERS", "readers", "n3", "4"], "{text}");
    }
}
