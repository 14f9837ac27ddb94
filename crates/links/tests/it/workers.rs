//! The connections of workers.

use std::sync::Arc;

use mnemon_links::{BoxFuture, Class, Handler, Links, NodeId, Peer};
use tokio::runtime::{Builder, Runtime};

use crate::nodes::{TEST_TIMEOUT, config};

/// Replies with the name of the thread that handles a request.
struct ThreadName;

impl Handler for ThreadName {
    fn receive(&self, _: &Peer, _: Vec<u8>) {}

    fn answer(&self, _: Peer, _: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(async { std::thread::current().name().unwrap_or_default().into() })
    }

    fn lost(&self, _: NodeId) {}
}

fn runtime(name: &str) -> Runtime {
    Builder::new_multi_thread().worker_threads(1).thread_name(name).enable_all().build().expect("it starts")
}

/// The threads that serve the keys 0 to 3.
fn threads(callers: &[Runtime], servers: &[Runtime]) -> String {
    runtime("main").block_on(async {
        let start = async |node, workers: &[Runtime]| {
            let links = Links::bind(config(node, Some("cobalt"))).await.expect("the node starts");
            links.set_workers(workers.iter().map(|worker| worker.handle().clone()));
            links.serve(Arc::new(ThreadName));
            links
        };
        let (one, two) = (start(1, callers).await, start(2, servers).await);
        one.know(NodeId(2), &two.local_addr().to_string());
        let mut names = Vec::new();
        for key in 0..4 {
            let name =
                one.call_on(NodeId(2), Class::Data(key), Vec::new(), TEST_TIMEOUT).await.expect("it replies");
            names.push(String::from_utf8_lossy(&name).into_owned());
        }
        tokio::join!(one.shutdown(), two.shutdown());
        names.join(" ")
    })
}

#[test]
fn a_request_is_served_by_the_worker_of_its_key() {
    let (workers, shared) = (["a", "b", "c"].map(runtime), "main main main main");
    assert_eq!(threads(&workers, &workers), "a b c a");
    assert_eq!(threads(&workers, &workers[..2]), "a b a a");
    assert_eq!(threads(&workers, &[]), shared);
    assert_eq!(threads(&[], &workers), shared);
}
