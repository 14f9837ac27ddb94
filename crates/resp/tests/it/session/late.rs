//! Commands whose thread pauses between planning and commit while the table's schema changes.

use std::sync::Arc;

use mnemon_resp::{Host, Settings};
use mnemon_table::Catalog;
use mnemon_testkit::Pause;

use super::Client;

fn client(host: &Arc<Host>) -> Client {
    Client { inner: mnemon_resp::Client::new(host.clone(), "test") }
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
fn a_plan_for_the_old_schema_is_not_applied_after_a_transformation() {
    const UNCHANGED: &str = r#"{"id":1,"to":20,"from":10}"#;
    for (command, changed) in [
        (r#"T.WRITE payments {"id":1,"from":11,"to":21}"#, &[r#"{"id":1,"to":21,"from":11}"#][..]),
        (r#"T.WRITE payments {"id":2,"from":11,"to":21} NX"#, &[UNCHANGED, r#"{"id":2,"to":21,"from":11}"#]),
        ("T.COUNTER payments 1 from 5", &[r#"{"id":1,"to":20,"from":15}"#]),
        (r#"T.DELETEOBJECT payments {"id":1,"from":20,"to":10}"#, &[UNCHANGED]),
    ] {
        // A single command may be planned again.
        let (answer, records) = transformed_meanwhile(&[command]);
        let expected = if answer.starts_with("-TRYAGAIN ") { &[UNCHANGED][..] } else { changed };
        assert_eq!(records, expected, "{command}: {answer}");

        let (answer, records) =
            transformed_meanwhile(&["MULTI", command, "T.WRITE payments [3,1,2]", "EXEC"]);
        assert!(answer.starts_with("*2\r\n"), "{command}: {answer}");
        assert_eq!(records, [changed, &[r#"{"id":3,"to":1,"from":2}"#]].concat(), "{command}");
    }
}
