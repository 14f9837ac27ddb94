//! Runs the commands of `docs/how-to/runbook.md` as they are printed.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::backup::done;
use crate::cluster::{cluster_address, is_ready};
use crate::data::place;
use crate::process::{Running, binary, finished, wait_until};

struct Site {
    directory: PathBuf,
    nodes: [Option<Running>; 3],
    /// The value of `$AT`.
    moment: String,
}

impl Site {
    /// `more` has further lines for each configuration file.
    fn new(name: &str, more: &str) -> Self {
        let directory = place(name);
        std::fs::create_dir_all(&directory).expect("the directory can be created");
        for name in ["n1", "n2", "n3"] {
            let ports = ["resp", "http", "cluster"].map(|port| format!("{port} = '127.0.0.1:0'\n")).concat();
            let settings = format!("name = '{name}'\ndata = '{name}'\n{ports}{more}");
            std::fs::write(directory.join(format!("{name}.toml")), settings)
                .expect("the file can be written");
        }
        Self { directory, nodes: [None, None, None], moment: String::new() }
    }

    fn node(&self, index: usize) -> &Running {
        self.nodes[index].as_ref().expect("the node runs")
    }

    fn destroy(&mut self, nodes: &[usize]) {
        for &index in nodes {
            drop(self.nodes[index].take().map(Running::stop));
            std::fs::remove_dir_all(self.directory.join(format!("n{}", index + 1)))
                .expect("it has a directory");
        }
        if let Some(survivor) = &self.nodes[0] {
            wait_until(|| {
                done(survivor, &["ctl", "nodes", "-o", "json"]).matches(r#""state": "up""#).count()
                    == 3 - nodes.len()
            });
        }
    }

    fn run(&mut self, lines: &[String]) {
        for line in lines {
            let mut shell = Command::new("/bin/sh");
            shell
                .args(["-c", &format!("exec {line}")])
                .current_dir(&self.directory)
                .stdin(Stdio::null())
                .env_clear();
            shell.env("PATH", Path::new(binary().get_program()).with_file_name("")).env("AT", &self.moment);
            if let Some(first) = &self.nodes[0] {
                shell.env("N1", cluster_address(first)).env("MNEMON_CONNECT_HTTP", first.http());
            }
            if let Some(index) = (0..3).find(|index| line.contains(&format!("serve --config n{}", index + 1)))
            {
                let node = self.nodes[index].insert(Running::start(&mut shell));
                wait_until(|| is_ready(node));
            } else if line.starts_with("mnemon check") {
                wait_until(|| finished(&mut shell).status.success());
            } else {
                let output = finished(&mut shell);
                assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
            }
        }
    }

    #[track_caller]
    fn expect_rows(&self, table: &str, rows: usize) {
        assert_eq!(done(self.node(2), &["ctl", "export", table, "-"]).lines().count(), rows);
    }
}

/// The commands of each section.
fn sections() -> Vec<Vec<String>> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/how-to/runbook.md");
    let commands = |section: &str| {
        let blocks = section.split("```").filter_map(|block| block.strip_prefix("sh\n"));
        blocks.flat_map(str::lines).map(str::to_owned).collect()
    };
    std::fs::read_to_string(page).expect("the runbook exists").split("\n## ").skip(1).map(commands).collect()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_runbook_recovers_from_each_disaster() {
    let [preparation, one_disk, majority, everything, dropped, _] = sections().try_into().unwrap();
    let mut site = Site::new("runbook", "");
    site.run(&everything[..everything.len() - 1]);
    let mut client = site.node(2).connect();
    for (table, copies) in [("orders", "all"), ("notes", "local")] {
        client.ask(&format!("T.CREATE {table} ATTRS id COPIES {copies}"), "+OK\r\n");
        client.ask(&format!(r#"T.WRITE {table} '{{"id":1}}'"#), "+OK\r\n");
    }
    site.run(&preparation);
    client.ask(r#"T.WRITE orders '{"id":2}'"#, "+OK\r\n");

    site.destroy(&[2]);
    site.run(&one_disk);
    site.expect_rows("orders", 2);
    site.expect_rows("notes", 1);

    site.destroy(&[1, 2]);
    site.run(&majority);
    site.expect_rows("orders", 2);

    site.destroy(&[0, 1, 2]);
    site.run(&everything);
    site.expect_rows("orders", 1);
    site.expect_rows("notes", 1);

    site.node(1).connect().ask("T.DROP orders", "+OK\r\n");
    site.run(&dropped);
    site.expect_rows("orders", 1);
}

#[test]
#[ignore = "waits for several rounds of the archive"]
fn the_runbook_undoes_a_deployment_after_all_data_directories_are_lost() {
    let [.., everything, _, deployment]: [_; 6] = sections().try_into().unwrap();
    let (mut site, new_cluster) = (
        Site::new("runbook-archive", "archive = true\nbackup_dir = 'backups'\n"),
        &everything[..everything.len() - 1],
    );
    site.run(new_cluster);
    let mut client = site.node(2).connect();
    client.ask("T.CREATE orders ATTRS id,total PARTITIONS 4 COPIES 3", "+OK\r\n");
    client.ask("T.WRITE orders [16,10]", "+OK\r\n");
    let archive = site.directory.join("backups/archive");
    wait_until(|| crate::history::archived(&archive, "base") > 0);
    client.ask("T.WRITE orders [17,30]", "+OK\r\n");
    let versions = done(site.node(0), &["ctl", "versions", "orders", "17"]);
    site.moment = versions.lines().last().and_then(|line| line.split(' ').next()).unwrap().to_owned();
    client.ask("T.WRITE orders [17,0]", "+OK\r\n");
    client.ask("T.WRITE orders [18,0]", "+OK\r\n");
    site.run(&deployment[..1]);
    let segments = crate::history::archived(&archive, "changes");
    wait_until(|| crate::history::archived(&archive, "changes") > segments + 1);

    site.destroy(&[0, 1, 2]);
    site.run(new_cluster);
    site.run(&deployment[1..]);
    site.expect_rows("orders", 2);
    site.node(1).connect().ask("T.DELETEOBJECT orders [16,10] [17,30]", ":2\r\n");
}
