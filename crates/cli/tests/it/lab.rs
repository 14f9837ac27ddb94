//! `mnemon lab`, driven by scripts.

use std::ops::Range;

use crate::data::place;
use crate::process::{binary, finished};

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_lab_cuts_kills_and_heals() {
    let script = place("lab").with_extension("txt");
    let commands = "fill 1 500\nkill 2\nfill 3 100\nstart 2\nsettle\ncut 1 | 2,3\nfill 2 100\nfreeze 2\nthaw 2\nstat\nheal\nsettle\nwatch 1\n\
                    on 1 GET key:699\nstop 3\n";
    std::fs::write(&script, commands).expect("it can be written");
    let lab = finished(binary().args(["lab", "3", "--script"]).arg(&script));
    let text = String::from_utf8_lossy(&[lab.stdout, lab.stderr].concat()).into_owned();
    assert!(lab.status.success(), "{text}");
    let lines = ["500 keys written", "all have 600 keys", "n2, n3", "all have 700 keys", "n3: ", "\"699\""];
    lines.into_iter().for_each(|line| assert!(text.contains(line), "{line:?} is missing in {text}"));

    std::fs::write(&script, "kill 7\nfill 1 1\n").unwrap();
    let refused = finished(binary().args(["lab", "1", "--script"]).arg(&script));
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(refused.status.code() == Some(1) && text.contains("there is no node 7"), "{text}");
}

#[test]
fn a_script_stops_at_an_error_reply_only_with_strict() {
    let script = place("lab_strict").with_extension("txt");
    let commands = "\u{feff}on 1 SET k \"a b\"\ron 1 STRLEN k\r\non 1 NOSUCH\non 1 PING\n";
    std::fs::write(&script, commands.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    for is_strict in [false, true] {
        let lab = finished(
            binary().args(["lab", "1", "--script"]).arg(&script).args(is_strict.then_some("--strict")),
        );
        let text = String::from_utf8_lossy(&lab.stdout);
        assert_eq!(lab.status.code(), Some(i32::from(is_strict)), "{lab:?}");
        assert!(text.contains("(integer) 3") && text.contains("PONG") != is_strict, "{text}");
    }
}

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn the_lab_shows_a_cache_whose_nodes_come_and_go() {
    show_cache(3, 2, 5_000..5_001);
}

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn the_lab_shows_that_one_copy_loses_the_share_of_a_killed_node_and_more_lose_nothing() {
    show_cache(5, 1, 3_900..4_100);
    show_cache(5, 2, 5_000..5_001);
    show_cache(5, 3, 5_000..5_001);
}

/// Fills a partitioned cache, kills a node, refills the cache and adds a node. `left` is how many of the
/// 5,000 keys survive the kill.
fn show_cache(nodes: usize, copies: usize, left: Range<usize>) {
    let script = place(&format!("lab_cache_{nodes}_{copies}")).with_extension("txt");
    let commands = format!(
        "partition {copies}\nfill 1 5000\nstat\nkill 3\nsettle\nstat\nfill 2 5000\nadd\nsettle\nstat\n"
    );
    std::fs::write(&script, commands).expect("it can be written");
    let lab = finished(binary().args(["lab", &nodes.to_string(), "--script"]).arg(&script));
    let text = String::from_utf8_lossy(&[lab.stdout, lab.stderr].concat()).into_owned();
    assert!(lab.status.success(), "{text}");
    let sizes = text.lines().filter_map(|line| line.strip_suffix(" keys in total")?.parse::<usize>().ok());
    let sizes: Vec<usize> = sizes.collect();
    assert!(sizes.len() == 3 && left.contains(&sizes[1]), "{copies} copies: {text}");
    assert_eq!((sizes[0], sizes[2]), (5_000, 5_000), "{copies} copies: {text}");
    // The keys are spread across all running nodes.
    let last = text.rsplit("> stat").next().unwrap_or_default().lines();
    let running = last.filter(|line| line.split_whitespace().nth(1) == Some("running"));
    let shares: Vec<usize> =
        running.filter_map(|line| line.split_whitespace().nth(3)?.parse().ok()).collect();
    assert!(shares.len() == nodes && shares.iter().all(|share| *share > 0), "{copies} copies: {text}");
}
