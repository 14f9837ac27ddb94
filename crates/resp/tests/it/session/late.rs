//! Commands whose thread pauses between planning and commit while the table's schema changes.

use std::sync::Arc;

use mnemon_resp::{Host, Session, Settings};
use mnemon_table::Catalog;
use mnemon_testkit::Pause;

use super::Client;

fn client(host: &Arc<Host>) -> Client {
    Client { session: Session::new(host.clone(), "test") }
}

/// Swaps two attributes in the middle of a command. Returns its reply and the resulting record.
fn transformed_meanwhile(commands: &[&str]) -> (String, Vec<String>) {
    let pause = Pause::default();
    let catalog = Arc::new(Catalog::local(Box::new(pause.clone())));
    let host = Arc::new(Host::new(catalog, Settings::default()));
    let mut writer = client(&host);
    writer.set_up(&["T.CREATE payments KIND ordered_set ATTRS id,from,to", "T.WRITE payments [1,10,20]"]);
    let (last, first) = commands.split_last().unwrap();
    first.iter().for_each(|command| drop(writer.say(command)));
    let other = host.clone();
    pause.before_next(move || {
        assert_eq!(client(&other).say("T.TRANSFORM payments ATTRS id,to,from"), ":1\r\n");
    });
    let answer = writer.say(last);
    assert!(pause.is_over(), "{last}: the writer has paused");
    (answer, client(&host).strings("T.RANGE payments"))
}

#[test]
fn what_was_planned_by_the_old_schema_is_refused_after_a_transformation() {
    for command in [
        "T.WRITE payments [1,11,21]",
        "T.WRITE payments [2,11,21] NX",
        "T.COUNTER payments 1 from 5",
        "T.DELETEOBJECT payments [1,20,10]",
    ] {
        for commands in [&[command][..], &["MULTI", command, "T.WRITE payments [3,1,2]", "EXEC"]] {
            let (answer, records) = transformed_meanwhile(commands);
            assert!(answer.starts_with("-TRYAGAIN "), "{commands:?}: {answer}");
            assert_eq!(records, [r#"{"id":1,"to":20,"from":10}"#], "{commands:?}");
        }
    }
}
