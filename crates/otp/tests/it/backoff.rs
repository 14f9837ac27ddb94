//! Delayed restarts, and supervisors that give up.

use std::time::Duration;

use mnemon_otp::{ChildSpec, DynamicSpec, ExitReason, Strategy, SupervisorSpec};
use tokio::sync::mpsc;
use tokio::time::{Instant, advance};

use crate::{obey, system};

#[tokio::test(start_paused = true)]
async fn restarts_are_delayed_more_and_more_until_the_child_has_run_for_a_while() {
    for is_dynamic in [false, true] {
        let (system, (report, mut starts)) = (system(), mpsc::unbounded_channel());
        let child = ChildSpec::process("mailer", "test", move |me| {
            report.send(me.pid()).expect("the test is waiting");
            obey(me)
        });
        let child = child.backoff(Duration::from_secs(1), Duration::from_secs(5));
        if is_dynamic {
            let supervisor =
                DynamicSpec::new().intensity(0, Duration::ZERO).start(&system).await.expect("it starts");
            supervisor.start_child(child).await.expect("it starts");
        } else {
            let spec = SupervisorSpec::new(Strategy::OneForAll).intensity(0, Duration::ZERO);
            spec.child(child).start(&system).await.expect("it starts");
        }
        let mut pid = starts.recv().await.expect("it has started");
        for (runs, delay) in [(0, 1), (0, 2), (4, 4), (0, 5), (0, 5), (6, 1)] {
            advance(Duration::from_secs(runs)).await;
            let killed = Instant::now();
            system.exit(pid, ExitReason::Kill);
            pid = starts.recv().await.expect("it is restarted");
            assert_eq!(killed.elapsed().as_secs(), delay);
        }
    }
}

#[tokio::test]
async fn a_child_is_listed_as_abandoned_until_it_is_started_again() {
    let (system, spec) = (system(), SupervisorSpec::new(Strategy::OneForOne));
    let failing = ChildSpec::process("mailer", "test", |_| async { ExitReason::error("refused") });
    let supervisor = spec.clone().child(failing).start(&system).await.expect("it starts");
    system.watch(supervisor.pid()).await;
    assert_eq!(system.abandoned_children(), [("mailer".to_owned(), ExitReason::error("refused"))]);
    spec.child(ChildSpec::process("mailer", "test", obey)).start(&system).await.expect("it starts");
    assert_eq!(system.abandoned_children(), []);
}
