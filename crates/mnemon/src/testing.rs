//! A cluster inside one process, for the tests of a program.

use std::hash::{BuildHasher as _, RandomState};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Index;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};

use crate::table::to_ms;
use crate::{Clock, ManualClock, Node, NodeBuilder, StartError, SystemClock};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const OPEN_FILES: u64 = 10_240;
const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Real nodes on loopback ports, with their data in a temporary directory that is deleted on drop.
///
/// `cluster[0]` is the node named `n0`, and so on. Methods panic if there is no node with the given index.
///
/// Starting a cluster raises the process's limit on open files, because parallel tests exceed the default of macOS.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
/// use mnemon::{Placement, testing::TestCluster};
///
/// let mut cluster = TestCluster::start(3).await?;
/// let sessions = cluster[0].open_or_create::<(u32, u32)>("sessions").copies(Placement::All).await?;
///
/// cluster.kill(2).await;
/// sessions.write_with_ttl(&(1, 1), Duration::from_hours(1)).await?;
/// cluster.restart(2).await?;
///
/// cluster.advance(Duration::from_hours(2));
/// assert_eq!(sessions.read(&1).await?, None);
/// cluster.shutdown().await;
/// # Ok(()) }
/// ```
pub struct TestCluster {
    /// Includes the nodes that have stopped.
    nodes: Vec<Node>,
    configure: Box<dyn Fn(NodeBuilder) -> NodeBuilder + Send + Sync>,
    clock: Arc<SkippingClock>,
    secret: String,
    directory: TemporaryDirectory,
}

/// The system's time plus all skipped time.
#[derive(Default)]
struct SkippingClock(ManualClock);

impl Clock for SkippingClock {
    fn now_ms(&self) -> u64 {
        SystemClock.now_ms().saturating_add(self.0.now_ms())
    }
}

impl TestCluster {
    /// Starts a cluster of `nodes` nodes.
    ///
    /// # Errors
    /// Same as [`NodeBuilder::start`].
    pub async fn start(nodes: usize) -> Result<Self, StartError> {
        Self::start_with(nodes, |builder| builder).await
    }

    /// Like [`start`](Self::start), with additional settings for every node. The name, data directory, clock, secret
    /// and cluster addresses cannot be changed.
    ///
    /// # Errors
    /// Same as [`NodeBuilder::start`].
    pub async fn start_with(
        nodes: usize,
        configure: impl Fn(NodeBuilder) -> NodeBuilder + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        // If the limit cannot be raised, it may still suffice.
        drop(rlimit::increase_nofile_limit(OPEN_FILES));
        let mut cluster = Self {
            nodes: Vec::new(),
            configure: Box::new(configure),
            clock: Arc::default(),
            secret: mnemon_node::new_secret()?,
            directory: TemporaryDirectory::create()?,
        };
        for _ in 0..nodes {
            cluster.add().await?;
        }
        let sees_all =
            |node: &Node| node.cluster().nodes().iter().filter(|of| of.down.is_none()).count() == nodes;
        // The fourth and fifth voters are promoted after their start, and only then may two nodes fail.
        let is_settled = |node: &Node| sees_all(node) && (nodes < 5 || node.voters() >= 5);
        while !cluster.nodes.iter().all(is_settled) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(cluster)
    }

    /// Starts a node with an empty data directory, and returns its index once it has joined.
    ///
    /// # Errors
    /// Same as [`NodeBuilder::start`].
    pub async fn add(&mut self) -> Result<usize, StartError> {
        let index = self.nodes.len();
        self.nodes.push(self.builder(index).cluster(ANY_PORT).start().await?);
        Ok(index)
    }

    /// Cuts the network between these nodes and all others, which replaces any earlier cut.
    pub fn cut(&mut self, nodes: &[usize]) {
        let inside: Vec<&str> = nodes.iter().map(|index| self[*index].name()).collect();
        for node in &self.nodes {
            let is_across = |other: &&str| inside.contains(other) != inside.contains(&node.name());
            node.cut_off(self.nodes.iter().map(Node::name).filter(is_across).map(str::to_owned).collect());
        }
    }

    /// Ends the cut.
    pub fn heal(&mut self) {
        self.cut(&[]);
    }

    /// Stops a node as if it had crashed: it sends nothing more, and loses its RAM tables. Unlike after a power loss,
    /// its disk keeps the writes that were not synced.
    pub async fn kill(&mut self, index: usize) {
        let others = self.nodes.iter().map(Node::name).filter(|name| *name != self[index].name());
        self[index].cut_off(others.map(str::to_owned).collect());
        self[index].abort().await;
    }

    /// Shuts a node down gracefully.
    pub async fn stop(&mut self, index: usize) {
        self[index].shutdown().await;
    }

    /// Stops a node if it is running, starts it from its data directory, and waits until it has reached a quorum.
    /// Open its tables again afterwards.
    ///
    /// # Errors
    /// Same as [`NodeBuilder::start`].
    pub async fn restart(&mut self, index: usize) -> Result<(), StartError> {
        self.stop(index).await;
        self.nodes[index] = self.start_again(index).await?;
        Ok(())
    }

    /// Stops all nodes, and starts them together.
    ///
    /// # Errors
    /// Same as [`NodeBuilder::start`].
    pub async fn restart_all(&mut self) -> Result<(), StartError> {
        join_all(self.nodes.iter().map(Node::abort)).await;
        self.nodes = try_join_all((0..self.nodes.len()).map(|index| self.start_again(index))).await?;
        Ok(())
    }

    /// Skips time on all nodes, so that records and locks expire. The clock also keeps running. Elections, timeouts and
    /// tokio's timers are not affected.
    pub fn advance(&self, time: Duration) {
        self.clock.0.advance(to_ms(time));
        self.nodes.iter().for_each(|node| node.catalog().maintenance().skip_group_times());
    }

    /// Waits until the durable servers of the running nodes are idle: no handler or effect is running, and no message, timer
    /// or effect is due, or will be retried within a second. Use [`advance`](Self::advance) to reach later ones.
    ///
    /// # Panics
    /// If they are still busy after 30 seconds. The message names the work.
    pub async fn until_idle(&self) {
        let deadline = tokio::time::Instant::now() + IDLE_TIMEOUT;
        while let Some(obstacle) = self.find_work().await {
            assert!(tokio::time::Instant::now() < deadline, "the servers are not idle: {obstacle}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn find_work(&self) -> Option<String> {
        let running = self.nodes.iter().filter(|node| node.is_running());
        let queues = Vec::from_iter(running.flat_map(|node| node.catalog().diagnostics.queues.list()));
        let ended = Vec::from_iter(queues.iter().map(|(.., counters)| counters.ended.load(SeqCst)));
        for (name, queue, _) in &queues {
            match queue.next_due().await {
                Ok(None) => {}
                Ok(Some(work)) => return Some(format!("{name} have {work:?}")),
                Err(error) => return Some(format!("the work of {name} cannot be read: {error}")),
            }
        }
        // Anything that has run meanwhile may have added work to a table that was already read.
        let busy =
            queues.iter().zip(ended).find(|((.., counters), ended)| counters.started.load(SeqCst) != *ended);
        busy.map(|((name, ..), _)| format!("a handler or an effect of {name} is running"))
    }

    /// The clock of the nodes, for a program that reads the time itself.
    #[must_use]
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.clock.clone()
    }

    /// Stops all nodes and deletes their data.
    pub async fn shutdown(self) {
        join_all(self.nodes.iter().map(Node::abort)).await;
    }

    async fn start_again(&self, index: usize) -> Result<Node, StartError> {
        let (mut address, mut retries) = (self[index].cluster_addr().unwrap_or(ANY_PORT), 0..200);
        loop {
            match self.builder(index).cluster(address).start().await {
                // Another socket has taken the port.
                Err(StartError::Links(_)) if address != ANY_PORT => address = ANY_PORT,
                // A thread of the stopped node may still be writing a snapshot, which keeps the directory locked.
                Err(StartError::Data(_)) if retries.next().is_some() => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                started => return started,
            }
        }
    }

    fn builder(&self, index: usize) -> NodeBuilder {
        let running = self.nodes.iter().filter(|node| node.is_running()).filter_map(Node::cluster_addr);
        let (builder, name) = ((self.configure)(Node::builder()).lab(), format!("n{index}"));
        let builder = builder.data(self.directory.0.join(&name)).name(name).clock(self.clock.clone());
        builder.secret(&self.secret).join(running.map(|address| address.to_string()))
    }
}

impl Index<usize> for TestCluster {
    type Output = Node;

    fn index(&self, index: usize) -> &Node {
        &self.nodes[index]
    }
}

impl std::fmt::Debug for TestCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TestCluster").field("nodes", &self.nodes).finish_non_exhaustive()
    }
}

struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    fn create() -> Result<Self, StartError> {
        let path = std::env::temp_dir().join(format!("mnemon-test-{:016x}", RandomState::new().hash_one(())));
        std::fs::create_dir(&path)
            .map_err(|cause| StartError::Data(format!("{}: {cause}", path.display())))?;
        Ok(Self(path))
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.0));
    }
}
