//! The example service is started, killed, upgraded and rolled back under load.

#![allow(clippy::print_stdout, reason = "the example prints its jobs")]

mod first;
mod second;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon::Node;
use mnemon_testkit::free_address;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, block_in_place};

use crate::directory;

const ANY_PORT: &str = "127.0.0.1:0";

#[derive(Clone, Copy, PartialEq)]
enum Release {
    First,
    Second,
}

/// A replica of the service on its own runtime, and a client that keeps it busy.
struct Replica {
    node: Node,
    runtime: Runtime,
    release: Release,
    server: (oneshot::Sender<()>, JoinHandle<()>),
    /// Its result is the number of visits.
    client: (oneshot::Sender<()>, JoinHandle<u64>),
}

async fn request(address: SocketAddr, line: &str) {
    let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
    stream.write_all(format!("{line} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.0 200"), "{line}: {response}");
}

/// All clients visit the same session.
async fn visit_until(address: SocketAddr, mut stop: oneshot::Receiver<()>) -> u64 {
    // This pace stays below the service's rate limit.
    let (mut visits, mut pace) = (0, tokio::time::interval(Duration::from_millis(50)));
    while visits == 0 || stop.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
        request(address, "POST /visits/ada").await;
        request(address, &format!("GET /prices/{}-{visits}", address.port())).await;
        request(address, "POST /jobs/mail").await;
        visits += 1;
        pace.tick().await;
    }
    visits
}

impl Replica {
    async fn start(
        data: &Path,
        number: usize,
        release: Release,
        address: SocketAddr,
        peers: &[SocketAddr],
    ) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let node =
            Node::builder().name(format!("pod{number}")).data(data.join(number.to_string())).cluster(address);
        let node = node
            .join(peers.iter().map(ToString::to_string))
            .expect(3)
            .disposable(true)
            .secret("of the service");
        let node = runtime.spawn(node.replace_after(Duration::from_secs(4)).start()).await.unwrap().unwrap();
        assert!(node.cluster().nodes().len() >= 3);
        let listener = runtime.spawn(TcpListener::bind(ANY_PORT)).await.unwrap().unwrap();
        let (http, own) = (listener.local_addr().unwrap(), node.clone());
        let ((stop_server, server_stop), (stop_client, client_stop)) =
            (oneshot::channel(), oneshot::channel());
        let server = runtime.spawn(async move {
            let stop = async { server_stop.await.unwrap_or_default() };
            match release {
                Release::First => first::app::serve(own.clone(), listener, stop).await.unwrap(),
                Release::Second => second::app::serve(own.clone(), listener, stop).await.unwrap(),
            }
            own.shutdown().await;
        });
        request(http, "POST /jobs/welcome").await;
        let client = (stop_client, tokio::spawn(visit_until(http, client_stop)));
        Self { node, runtime, release, server: (stop_server, server), client }
    }

    /// Stops the client, and returns its visits.
    async fn drain(&mut self) -> (Release, u64) {
        self.client.0 = oneshot::channel().0;
        (self.release, (&mut self.client.1).await.unwrap())
    }

    async fn stop(mut self) {
        self.server.0 = oneshot::channel().0;
        (&mut self.server.1).await.unwrap();
        self.kill();
    }

    /// Ends all tasks and closes all sockets.
    fn kill(self) {
        block_in_place(|| drop((self.runtime, self.node)));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn no_request_fails_and_no_field_is_lost_in_a_deployment() {
    let (data, peers) = (directory("service"), [(); 3].map(|()| free_address()));
    let founders = (0..3).map(|number| Replica::start(&data, number, Release::First, peers[number], &peers));
    let (mut replicas, mut visits) = (VecDeque::from(join_all(founders).await), Vec::new());

    visits.push(replicas[0].drain().await);
    replicas.pop_front().unwrap().kill();
    let releases = [Release::First].into_iter().chain([Release::Second; 3]).chain([Release::First; 3]);
    for (number, release) in (3..).zip(releases) {
        let peers = Vec::from_iter(replicas.iter().filter_map(|replica| replica.node.cluster_addr()));
        replicas.push_back(Replica::start(&data, number, release, ANY_PORT.parse().unwrap(), &peers).await);
        if replicas.len() > 3 {
            visits.push(replicas[0].drain().await);
            replicas.pop_front().unwrap().stop().await;
        }
    }
    visits.extend(join_all(replicas.iter_mut().map(Replica::drain)).await);

    let count =
        |release| visits.iter().filter(|(of, _)| *of == release).map(|(_, visits)| visits).sum::<u64>();
    let (old, new) = (count(Release::First), count(Release::Second));
    let session = replicas[0]
        .node
        .table::<second::records::Session>("sessions")
        .unwrap()
        .get("ada")
        .await
        .unwrap()
        .unwrap();
    assert_eq!((session.activity.visits, session.activity.streak, session.points), (old + new, new, new));
    replicas.into_iter().for_each(Replica::kill);
}
