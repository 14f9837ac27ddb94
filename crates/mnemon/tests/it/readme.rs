//! Checks that the Rust code in the README and the tutorial is quoted from examples, which are built and run.

const PAGES: &[(&str, &str)] = &[
    ("README.md", include_str!("../../../../README.md")),
    ("docs/tutorials/embedding.md", include_str!("../../../../docs/tutorials/embedding.md")),
    ("docs/how-to/deploying.md", include_str!("../../../../docs/how-to/deploying.md")),
    ("docs/tutorials/rust-cluster.md", include_str!("../../../../docs/tutorials/rust-cluster.md")),
    ("docs/tutorials/servers.md", include_str!("../../../../docs/tutorials/servers.md")),
];

const EXAMPLES: &[&str] = &[
    include_str!("../../examples/embedded.rs"),
    include_str!("../../examples/shop.rs"),
    include_str!("../../examples/upgrade.rs"),
    include_str!("../../examples/leaderboard.rs"),
    include_str!("../../examples/jobs.rs"),
    include_str!("../../examples/counter.rs"),
    include_str!("../../examples/service/main.rs"),
    include_str!("../../examples/service/app.rs"),
    include_str!("../../examples/service/records.rs"),
    include_str!("../../../servers/examples/carts.rs"),
    include_str!("../../../servers/examples/billing.rs"),
];

/// Marks lines of the example that a page omits.
const LEFT_OUT: &str = "// …";

/// Strips indentation, since a page may quote part of a function.
fn lines(code: &str) -> Vec<&str> {
    code.lines().map(str::trim).filter(|line| !line.is_empty()).collect()
}

/// Whether the parts of `block` occur in `example`, in the same order.
fn is_quoted(block: &str, example: &str) -> bool {
    let (block, example) = (lines(block), lines(example));
    let mut rest = example.as_slice();
    block.split(|line| *line == LEFT_OUT).filter(|part| !part.is_empty()).all(|part| {
        let found = rest.windows(part.len()).position(|window| window == part);
        rest = found.map_or(&[], |at| &rest[at + part.len()..]);
        found.is_some()
    })
}

#[test]
fn rust_code_in_the_manual_is_that_of_an_example() {
    for (page, text) in PAGES {
        let blocks: Vec<&str> =
            text.split("```rust\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
        assert!(!blocks.is_empty(), "{page} has no Rust code");
        for block in blocks {
            assert!(
                EXAMPLES.iter().any(|example| is_quoted(block, example)),
                "{page} shows code that stands in no example; copy it from there, with `{LEFT_OUT}` for what is left out:\n{block}"
            );
        }
    }
}

#[test]
fn only_lines_of_one_example_in_their_order_are_a_quotation() {
    let example = "fn main() {\n    one();\n\n    two();\n    three();\n}\n";
    assert!(is_quoted("one();\ntwo();\n", example));
    assert!(is_quoted("one();\n// …\nthree();\n", example));
    assert!(!is_quoted("one();\nthree();\n", example));
    assert!(!is_quoted("three();\n// …\none();\n", example));
}

#[test]
fn each_block_of_the_tutorial_is_a_whole_program() {
    let tutorial = include_str!("../../../../docs/tutorials/embedding.md");
    for block in tutorial.split("```rust\n").skip(1).filter_map(|rest| rest.split("```").next()) {
        let is_whole = |example: &&str| example.find("\nuse ").is_some_and(|at| example[at + 1..] == *block);
        assert!(EXAMPLES.iter().any(is_whole), "copy an example from its first `use` to its end:\n{block}");
    }
}
