//! The console's guide for a rolling restart.

use serde_json::Value;

use crate::alarms::Lab;
use crate::process::wait_until;

/// The state of the guide that was started at this time.
fn guide(lab: &Lab, since: u64) -> Value {
    lab.ask(&format!("GET /api/v1/rolling-restart?since={since}")).1
}

fn is_safe(guide: &Value) -> bool {
    guide["risks"].as_array().is_some_and(Vec::is_empty)
}

#[test]
fn a_rolling_restart_takes_each_node_once_the_leader_last_and_waits_until_it_is_safe() {
    let lab = Lab::start();
    wait_until(|| is_safe(&lab.ask("GET /api/v1/rolling-restart").1));
    let begun = lab.ask("GET /api/v1/rolling-restart").1;
    let since = begun["now_ms"].as_u64().expect("a time");
    let leader = begun["nodes"][2].clone();
    assert!(
        leader["role"] == "leader" && leader["command"].as_str().is_some_and(|text| text.contains("--name"))
    );
    let mut restarted: Vec<String> = Vec::new();
    loop {
        // Besides the next node, the guide may briefly list a node that is unreachable.
        let mut next = None;
        wait_until(|| {
            let now = guide(&lab, since);
            next = now["next"].as_str().map(str::to_owned);
            is_safe(&now) && next.as_ref().is_none_or(|next| !restarted.contains(next))
        });
        let Some(next) = next else { break };
        wait_until(|| lab.ask(&format!("POST /api/v1/rolling-restart/{next}")).0);
        let (_, audit) = lab.ask("GET /api/v1/audit");
        assert!(audit.to_string().contains(&format!("restart {next}")), "{audit}");
        let (has_restarted, reply) = lab.ask(&format!("POST /api/v1/lab/nodes/{next}/restart"));
        assert!(has_restarted, "{reply}");
        restarted.push(next);
    }
    assert_eq!((restarted.len(), restarted.last().map(String::as_str)), (3, leader["name"].as_str()));

    assert!(lab.ask("POST /api/v1/lab/nodes/n3/kill").0);
    wait_until(|| guide(&lab, since)["next"] == "n3");
    let (is_noted, refused) = lab.ask("POST /api/v1/rolling-restart/n2");
    assert!(!is_noted && refused["error"] == "NOTSAFE", "{refused}");
    assert!(
        refused["message"].as_str().is_some_and(|text| text.contains("1 of 3 voting nodes remain")),
        "{refused}"
    );
}
