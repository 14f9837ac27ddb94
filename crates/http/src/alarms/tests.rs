//! Tests of raising and clearing alarms, and of convergence between nodes.

use std::path::PathBuf;

use super::*;

const SECOND: u64 = 1_000;

/// A node that is evaluated every second. Its wall clock and monotonic clock are equal.
struct Node {
    name: &'static str,
    log: AlarmLog,
    now_ms: u64,
}

impl Node {
    fn new(name: &'static str) -> Self {
        Self { name, log: AlarmLog::default(), now_ms: 0 }
    }

    fn open(name: &'static str, directory: &Path, now_ms: u64) -> Self {
        Self { name, log: AlarmLog::open(Some(directory), AlarmLimits::default()), now_ms }
    }

    /// Advances time by `seconds` while `conditions` hold.
    fn pass(&mut self, seconds: u64, conditions: &[Alarm]) {
        for _ in 0..seconds {
            self.now_ms += SECOND;
            let times = (self.now_ms, self.now_ms);
            self.log.change(|state| state.look(self.name, conditions, false, times));
        }
    }

    /// The history: name and subject, and the times raised and cleared in seconds.
    fn past(&self) -> Vec<(String, u64, Option<u64>)> {
        let shown = |entry: AlarmEntry| {
            let name = format!("{} {}", entry.name, entry.subject);
            (name, entry.raised_ms / SECOND, entry.cleared_ms.map(|ms| ms / SECOND))
        };
        self.log.history(RETAINED_MAX).into_iter().map(shown).collect()
    }

    fn current(&self, conditions: &[Alarm]) -> Vec<Alarm> {
        self.log.state.lock().current(self.name, conditions.to_vec(), self.now_ms, |_| true)
    }
}

fn alarm(name: &str, subject: &str, severity: Severity) -> Alarm {
    Alarm { name: name.to_owned(), subject: subject.to_owned(), severity, ..Alarm::default() }
}

fn down() -> Alarm {
    alarm("node_down", "n2", Severity::Warning)
}

fn action(comment: &str) -> AlarmAction {
    AlarmAction { name: "node_down".to_owned(), subject: "n2".to_owned(), comment: comment.to_owned() }
}

fn place(name: &str) -> PathBuf {
    let directory = std::env::temp_dir().join(format!("mnemon-alarms-{}-{name}", std::process::id()));
    let _ = std::fs::remove_dir_all(&directory);
    std::fs::create_dir_all(&directory).unwrap();
    directory
}

#[test]
fn lasting_conditions_raise_alarms_and_ended_ones_clear_them() {
    let mut node = Node::new("n1");
    node.pass(20, &[]);
    node.pass(1, &[down()]);
    node.pass(5, &[]);
    assert_eq!(node.past(), [], "a moment is no alarm");
    node.pass(
        9,
        &[down(), alarm("stopping", "", Severity::Warning), alarm("loading", "", Severity::Warning)],
    );
    assert_eq!(node.past(), [("node_down n2".to_owned(), 28, None)]);
    node.pass(3, &[]);
    node.pass(4, &[down()]);
    let past = [("node_down n2".to_owned(), 28, Some(37)), ("node_down n2".to_owned(), 40, None)];
    assert_eq!(node.past(), past);
}

#[test]
fn an_alarm_that_goes_on_outlives_the_node_and_is_cleared_by_the_next_start() {
    let directory = place("restart");
    let mut node = Node::open("n1", &directory, 0);
    node.pass(5, &[down()]);
    let mut node = Node::open("n1", &directory, 100 * SECOND);
    node.pass(3, &[]);
    node.pass(20, &[down()]);
    assert_eq!(node.past(), [("node_down n2".to_owned(), 2, None)], "it is the same");
    let mut node = Node::open("n1", &directory, 200 * SECOND);
    node.pass(22, &[]);
    let past = [("node_down n2".to_owned(), 2, Some(221))];
    assert_eq!(node.past(), past);
    assert_eq!(Node::open("n1", &directory, 0).past(), past);
}

#[test]
fn a_restarted_node_clears_alarms_known_to_have_ended() {
    let directory = place("just-started");
    let mut node = Node::open("n1", &directory, 0);
    node.pass(3, &[down()]);
    node.pass(2, &[]);
    assert_eq!(node.past(), [("node_down n2".to_owned(), 2, Some(5))]);
    node.pass(3, &[down()]);
    let node = Node::open("n1", &directory, 100 * SECOND);
    for second in 101..110 {
        node.log.change(|state| state.look("n1", &[], true, (second * SECOND, second * SECOND)));
    }
    assert_eq!(node.past()[1].2, Some(105), "all nodes are up");
}

#[test]
fn an_alarm_that_gets_worse_while_the_node_is_down_is_worse_in_the_record() {
    let directory = place("worse");
    Node::open("n1", &directory, 0).pass(5, &[down()]);
    let mut node = Node::open("n1", &directory, 100 * SECOND);
    node.pass(5, &[Alarm { severity: Severity::Critical, ..down() }]);
    let entries = node.log.history(RETAINED_MAX);
    assert_eq!((entries.len(), entries[0].severity), (1, Severity::Critical));
}

#[test]
fn only_the_user_of_the_node_can_read_the_file() {
    use std::os::unix::fs::PermissionsExt as _;
    let directory = place("private");
    let file = directory.join(FILE);
    let mode = || std::fs::metadata(&file).unwrap().permissions().mode() & 0o777;
    Node::open("n1", &directory, 0).pass(5, &[down()]);
    assert_eq!(mode(), 0o600);
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    let mut node = Node::open("n1", &directory, 0);
    assert_eq!(mode(), 0o600, "one that was open to all");
    let record = |at| AlarmRecord { raised_ms: at, ..AlarmRecord::default() };
    for round in 0..3 {
        node.log.merge((0..900).map(|at| record(round * 900 + at)).collect());
    }
    node.pass(1, &[]);
    assert_eq!(mode(), 0o600, "the rewritten file keeps its mode");
}

#[test]
fn an_escalated_alarm_keeps_its_record() {
    let mut node = Node::new("n1");
    node.pass(3, &[alarm("disc", "", Severity::Warning)]);
    node.pass(3, &[alarm("disc", "", Severity::Critical)]);
    node.pass(3, &[alarm("disc", "", Severity::Warning)]);
    let entries = node.log.history(RETAINED_MAX);
    assert_eq!((entries.len(), entries[0].severity), (1, Severity::Critical));
}

#[test]
fn a_manually_cleared_alarm_returns_only_on_recurrence_or_escalation() {
    let mut node = Node::new("n1");
    node.pass(5, &[down()]);
    assert!(node.log.acknowledge(&action("on it"), "otto", 7));
    let word = node.current(&[down()])[0].acknowledged.clone().expect("a word");
    assert_eq!((word.user.as_str(), word.comment.as_str(), word.time_ms), ("otto", "on it", 7));
    assert!(node.log.clear(&action(""), "otto", 6 * SECOND));
    assert!(!node.log.clear(&action(""), "otto", 6 * SECOND), "none goes on");
    node.pass(5, &[down()]);
    assert_eq!((node.past().len(), node.current(&[down()])), (1, Vec::new()));
    let worse = Alarm { severity: Severity::Critical, ..down() };
    node.pass(1, std::slice::from_ref(&worse));
    assert_eq!((node.past().len(), node.current(&[worse]).len()), (2, 1));
    node.log.clear(&action(""), "otto", 6 * SECOND);
    node.pass(5, &[]);
    node.pass(5, &[down()]);
    assert_eq!((node.past().len(), node.current(&[down()]).len()), (3, 1));
}

#[test]
fn nodes_converge_and_group_duplicate_alarms() {
    let [mut one, mut other] = ["n1", "n3"].map(Node::new);
    for node in [&mut one, &mut other] {
        node.pass(20, &[down()]);
    }
    let send = |from: &Node, to: &Node, since| {
        let (last, records) = from.log.changes(since);
        to.log.merge(records);
        last
    };
    let sent = (send(&one, &other, None), send(&other, &one, None));
    assert_eq!(one.log.changes(Some(sent.0)).1, [], "what others have made is not sent on");
    assert_eq!(one.log.history(9)[0].nodes, ["n1", "n3"]);
    // Both nodes change the record concurrently and exchange their changes later.
    one.log.acknowledge(&action("first"), "otto", 1);
    other.log.acknowledge(&action("second"), "ada", 2);
    send(&one, &other, Some(sent.0));
    send(&other, &one, Some(sent.1));
    assert_eq!(one.log.history(9), other.log.history(9));
    one.pass(3, &[]);
    send(&one, &other, Some(sent.0));
    assert_eq!(other.past()[0].2, None, "the alarm stays raised for one of them");
    other.pass(3, &[]);
    assert_eq!(other.past(), [("node_down n2".to_owned(), 2, Some(22))]);
}

#[test]
fn alarms_of_other_nodes_are_shown_while_those_are_up() {
    let (mut one, two) = (Node::new("n1"), Node::new("n2"));
    one.pass(3, &[alarm("disc", "", Severity::Critical)]);
    two.log.merge(one.log.changes(None).1);
    let shown =
        |is_up| two.log.state.lock().current("n2", Vec::new(), 12 * SECOND, |name| is_up && name == "n1");
    assert_eq!(shown(false), []);
    let [alarm] = &shown(true)[..] else { panic!("one is expected") };
    assert_eq!((alarm.node.as_str(), alarm.since_s), ("n1", Some(10)));
}

#[test]
fn a_condition_with_a_long_hold_time_is_hidden_until_raised() {
    let mut node = Node::new("n1");
    let busy = [alarm("cpu", "", Severity::Warning)];
    node.pass(50, &busy);
    assert_eq!(node.current(&busy), []);
    node.pass(15, &busy);
    assert_eq!(node.current(&busy).len(), 1);
}

#[test]
fn memory_and_file_are_bounded_and_active_alarms_are_retained() {
    let directory = place("bounded");
    let mut node = Node::open("n1", &directory, 0);
    node.pass(2, &[down()]);
    let record = |at: u64| AlarmRecord {
        node: "n9".to_owned(),
        text: "é".repeat(5_000),
        raised_ms: at,
        cleared_ms: Some(at),
        ..AlarmRecord::default()
    };
    for round in 0..5 {
        node.log.merge((0..900).map(|at| record(10_000 + round * 900 + at)).collect());
    }
    let past = node.past();
    assert_eq!((past.len(), past[0].0.as_str()), (RETAINED_MAX, "node_down n2"));
    assert!(node.log.history(1)[0].text.chars().count() <= 1_000);
    assert!(std::fs::metadata(directory.join(FILE)).unwrap().len() < 12 << 20);
    assert_eq!(Node::open("n1", &directory, 0).past(), past);
}

#[test]
fn warnings_are_evicted_before_critical_alarms() {
    let mut node = Node::new("n1");
    node.pass(2, &[alarm("disc", "", Severity::Critical)]);
    let warnings: Vec<Alarm> =
        (0..RETAINED_MAX + 50).map(|number| alarm("queue", &number.to_string(), Severity::Warning)).collect();
    node.pass(3, &warnings);
    let past = node.past();
    assert_eq!((past.len(), past[0].0.as_str()), (RETAINED_MAX, "disc "));
}

#[test]
fn own_records_exclude_copies_and_include_those_of_an_earlier_run() {
    let alarm = Alarm { name: "node_down".to_owned(), ..Alarm::default() };
    let mut node = Node::new("n1");
    node.log.merge(vec![AlarmRecord::new("n1", &alarm, 1), AlarmRecord::new("n2", &alarm, 2)]);
    node.pass(3, &[Alarm { subject: "n3".to_owned(), ..alarm }]);
    let (position, records) = node.log.own_records("n1");
    assert_eq!(records.iter().map(|record| record.node.as_str()).collect::<Vec<_>>(), ["n1", "n1"]);
    assert_eq!(node.log.changes(Some(position)), (position, Vec::new()));
}
