//! Raises the alarms of one type of server.

use std::sync::Arc;
use std::time::Duration;

use mnemon::{Alarm, RaisedAlarm};

use crate::host::Host;

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(host: Arc<Host>) {
    let (service, name) = (&host.service, &host.service.name);
    let (mut ticks, mut _raised) = (tokio::time::interval(INTERVAL), Vec::<RaisedAlarm>::new());
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let dead_letters =
            Some(service.tables.dead_letters.size()).filter(|count| *count > 0).map(|count| Alarm {
                name: "dead_letters".to_owned(),
                text: format!("messages or effects of the servers {name} have failed too often: {count}"),
                cure: format!(
                    "Find the causes on the console's page Servers, or in table {name}_dead_letters. Then retry or discard each letter."
                ),
                subject: name.clone(),
                is_critical: false,
            });
        let stuck = host.waits.stuck_cause().map(|cause| Alarm {
            name: "stuck_messages".to_owned(),
            text: format!("messages or effects of the servers {name} are waiting: {cause}"),
            cure: "Finish the rollout, or repair the table. Otherwise discard the work on the console's page Servers.".to_owned(),
            subject: name.clone(),
            is_critical: false,
        });
        _raised =
            dead_letters.into_iter().chain(stuck).map(|alarm| service.node.raise_alarm(alarm)).collect();
    }
}
