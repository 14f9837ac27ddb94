//! The network: each machine's kernel relays the bytes of its sockets over `turmoil`'s TCP.
//!
//! A cut holds data back until it is healed, as retransmission does, and makes new connections wait.
//! `turmoil`'s own partitions are not used, because they refuse connections, which is a different fault.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::simulation::{BoxFuture, Connection, Listener};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::spawn_local;
use turmoil::net::{TcpListener, TcpStream};

use super::name;
use super::socket::{self, Backlog, Descriptor};

/// The only port that other machines can reach.
pub(crate) const CLUSTER_PORT: u16 = 7101;
const SEGMENT_BYTES: usize = 16 << 10;

/// The delay and the bandwidth of a slow link.
#[derive(Clone, Copy)]
pub(crate) struct Throttle {
    pub(crate) delay: Duration,
    pub(crate) bytes_per_s: u32,
}

/// A request from a process to its kernel to open a connection.
struct Dial {
    to: usize,
    reply: oneshot::Sender<io::Result<Connection>>,
}

struct Kernel {
    address: IpAddr,
    dials: mpsc::UnboundedSender<Dial>,
    ports: RefCell<BTreeMap<u16, mpsc::UnboundedSender<Connection>>>,
    sockets: RefCell<Vec<Descriptor>>,
    resets: Notify,
    /// The number of faults that make it refuse connections from other machines.
    refusals: Cell<u32>,
    sent_bytes: Cell<u64>,
    /// The number of segments sent, by receiving machine and by the ports of the connection.
    sent_segments: RefCell<BTreeMap<(usize, [u16; 2]), u64>>,
}

/// All machines' kernels, and the state of the links between them.
pub(crate) struct Network {
    kernels: Vec<Kernel>,
    /// The number of faults that block each direction, by sender and receiver.
    cuts: RefCell<BTreeMap<(usize, usize), u32>>,
    healed: Notify,
    /// The machines whose links are slow.
    pub(crate) throttles: RefCell<BTreeMap<usize, Throttle>>,
}

impl Network {
    /// Adds one host per machine to `sim`.
    pub(crate) fn new(sim: &mut turmoil::Sim<'_>, machines: usize) -> Rc<Self> {
        let kernel = |index| {
            let (dials, requests) = mpsc::unbounded_channel();
            let (ports, sockets, resets, refusals, sent_bytes, sent_segments) = Default::default();
            (
                Kernel {
                    address: sim.lookup(name(index)),
                    dials,
                    ports,
                    sockets,
                    resets,
                    refusals,
                    sent_bytes,
                    sent_segments,
                },
                requests,
            )
        };
        let (kernels, requests): (_, Vec<_>) = (0..machines).map(kernel).unzip();
        let (cuts, healed, throttles) = Default::default();
        let network = Rc::new(Self { kernels, cuts, healed, throttles });
        for (index, requests) in requests.into_iter().enumerate() {
            let kernel = RefCell::new(Some(network.clone().run_kernel(index, requests)));
            sim.host(name(index), move || kernel.take().expect("kernels are not restarted"));
        }
        network
    }

    pub(crate) fn cluster_address(&self, machine: usize) -> SocketAddr {
        SocketAddr::new(self.kernels[machine].address, CLUSTER_PORT)
    }

    /// The number of bytes that a machine has sent to other machines.
    pub(crate) fn sent_bytes(&self, machine: usize) -> u64 {
        self.kernels[machine].sent_bytes.get()
    }

    /// Takes the numbers of segments that two machines have sent to each other, for each connection and direction.
    pub(crate) fn take_segments(&self, one: usize, other: usize) -> Vec<u64> {
        let take = |from: usize, to| {
            let mut sent = self.kernels[from].sent_segments.borrow_mut();
            Vec::from_iter(sent.extract_if(.., |(receiver, _), _| *receiver == to).map(|(_, count)| count))
        };
        [take(one, other), take(other, one)].concat()
    }

    /// Blocks the direction from one machine to another.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        *self.cuts.borrow_mut().entry((from, to)).or_default() += 1;
    }

    /// Undoes one [`cut`](Self::cut).
    pub(crate) fn heal(&self, from: usize, to: usize) {
        *self.cuts.borrow_mut().entry((from, to)).or_default() -= 1;
        self.healed.notify_waiters();
    }

    /// Breaks all connections between a machine and the others, and discards their data in flight.
    pub(crate) fn reset_connections(&self, machine: usize) {
        self.kernels[machine].resets.notify_waiters();
    }

    /// Makes a machine refuse connections, as a stopped port forwarder does, or undoes that.
    pub(crate) fn refuse_connections(&self, machine: usize, is_on: bool) {
        self.kernels[machine].refusals.update(|faults| if is_on { faults + 1 } else { faults - 1 });
        if is_on {
            self.reset_connections(machine);
        }
    }

    /// Closes the sockets and ports of a process that has ended.
    pub(super) fn close_sockets(&self, machine: usize) {
        self.kernels[machine].ports.take();
        self.kernels[machine].sockets.take().into_iter().for_each(Descriptor::close);
    }

    pub(super) fn lookup_host(&self, host_and_port: &str) -> io::Result<SocketAddr> {
        let (host, port) = host_and_port.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
        let port = port.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        let named =
            || Some(self.kernels[(0..self.kernels.len()).find(|index| name(*index) == host)?].address);
        Ok(SocketAddr::new(host.parse().ok().or_else(named).ok_or(io::ErrorKind::NotFound)?, port))
    }

    pub(super) fn listen(&self, machine: usize, port: u16) -> io::Result<Arc<dyn Listener>> {
        let mut ports = self.kernels[machine].ports.borrow_mut();
        if ports.get(&port).is_some_and(|backlog| !backlog.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        ports.insert(port, sender);
        Ok(Arc::new(Backlog(receiver.into())))
    }

    pub(super) fn connect(&self, machine: usize, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        let (reply, connected) = oneshot::channel();
        if let Some(to) = self.machine_at(address.ip()) {
            drop(self.kernels[machine].dials.send(Dial { to, reply }));
        }
        Box::pin(async { connected.await.unwrap_or_else(|_| Err(io::ErrorKind::HostUnreachable.into())) })
    }

    /// Connects a client that runs on the same machine, and is therefore not affected by network faults.
    /// Returns `None` if nothing listens on the port.
    pub(crate) fn connect_locally(&self, machine: usize, port: u16) -> Option<DuplexStream> {
        let loopback = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        self.enqueue(machine, loopback(port), loopback(0))
    }

    fn machine_at(&self, address: IpAddr) -> Option<usize> {
        self.kernels.iter().position(|kernel| kernel.address == address)
    }

    /// Creates a socket for a machine's process, and returns it with its other end.
    fn socket(&self, machine: usize, local: SocketAddr, peer: SocketAddr) -> (Connection, DuplexStream) {
        let (socket, descriptor, other) = socket::pair();
        let mut sockets = self.kernels[machine].sockets.borrow_mut();
        sockets.retain(Descriptor::is_open);
        sockets.push(descriptor);
        (Connection { stream: Box::new(socket), local, peer }, other)
    }

    /// Adds a connection to the backlog of a port, if it is open.
    fn enqueue(&self, machine: usize, local: SocketAddr, peer: SocketAddr) -> Option<DuplexStream> {
        let backlog = self.kernels[machine].ports.borrow().get(&local.port())?.clone();
        let (connection, other) = self.socket(machine, local, peer);
        backlog.send(connection).ok().map(|()| other)
    }

    /// Waits until data can flow from one machine to another.
    async fn until_open(&self, from: usize, to: usize) {
        while self.cuts.borrow().get(&(from, to)).is_some_and(|faults| *faults > 0) {
            self.healed.notified().await;
        }
    }

    async fn run_kernel(
        self: Rc<Self>,
        here: usize,
        mut dials: mpsc::UnboundedReceiver<Dial>,
    ) -> turmoil::Result {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, CLUSTER_PORT)).await?;
        loop {
            tokio::select! {
                Some(dial) = dials.recv() => drop(spawn_local(self.clone().dial(here, dial))),
                accepted = listener.accept() => drop(spawn_local(self.clone().answer(here, accepted?))),
            }
        }
    }

    /// Opens a connection. The other kernel sends one byte if a process is listening.
    async fn dial(self: Rc<Self>, here: usize, Dial { to, mut reply }: Dial) {
        let connecting = async {
            self.until_open(here, to).await;
            let mut stream = TcpStream::connect(self.cluster_address(to)).await?;
            let accepted = stream.read_u8().await;
            self.until_open(to, here).await;
            accepted.map_err(|_| io::ErrorKind::ConnectionRefused)?;
            io::Result::Ok((stream.local_addr()?, stream))
        };
        let connected = tokio::select! {
            connected = connecting => connected,
            () = reply.closed() => return,
        };
        match connected {
            Ok((local, stream)) => {
                let (connection, socket) = self.socket(here, local, self.cluster_address(to));
                if reply.send(Ok(connection)).is_ok() {
                    self.relay(socket, stream, here, to).await;
                }
            }
            Err(cause) => drop(reply.send(Err(cause))),
        }
    }

    async fn answer(self: Rc<Self>, here: usize, (mut stream, peer): (TcpStream, SocketAddr)) {
        if let Some(there) = self.machine_at(peer.ip())
            && self.kernels[here].refusals.get() == 0
            && let Some(socket) = self.enqueue(here, self.cluster_address(here), peer)
            && stream.write_u8(1).await.is_ok()
        {
            self.relay(socket, stream, here, there).await;
        }
    }

    /// Copies bytes between a process's socket and the network until both directions are closed.
    async fn relay(&self, socket: DuplexStream, stream: TcpStream, here: usize, there: usize) {
        let (mut from_process, mut to_process) = tokio::io::split(socket);
        let ports =
            [stream.local_addr(), stream.peer_addr()].map(|address| address.map_or(0, |of| of.port()));
        let (mut from_peer, mut to_peer) = stream.into_split();
        let outgoing = async {
            let mut buffer = vec![0; SEGMENT_BYTES];
            while let Ok(count @ 1..) = from_process.read(&mut buffer).await {
                self.kernels[here].sent_bytes.update(|bytes| bytes + count as u64);
                *self.kernels[here].sent_segments.borrow_mut().entry((there, ports)).or_default() += 1;
                self.throttle(here, there, count).await;
                if to_peer.write_all(&buffer[..count]).await.is_err() {
                    break;
                }
            }
            drop(to_peer.shutdown().await);
            io::Result::Ok(())
        };
        let incoming = async {
            let mut buffer = vec![0; SEGMENT_BYTES];
            loop {
                let received = from_peer.read(&mut buffer).await;
                self.until_open(there, here).await;
                match received? {
                    0 => return to_process.shutdown().await,
                    count => to_process.write_all(&buffer[..count]).await?,
                }
            }
        };
        tokio::select! {
            _ = async { tokio::try_join!(outgoing, incoming) } => {}
            () = self.kernels[here].resets.notified() => {}
            () = self.kernels[there].resets.notified() => {}
        }
    }

    async fn throttle(&self, from: usize, to: usize, bytes: usize) {
        let throttle = [from, to].iter().find_map(|machine| self.throttles.borrow().get(machine).copied());
        if let Some(Throttle { delay, bytes_per_s }) = throttle {
            // Whole kilobytes only, because the length of a TLS handshake varies by a few random bytes.
            let kilobytes = bytes as u64 / 1_000;
            tokio::time::sleep(delay + Duration::from_secs(kilobytes * 1_000) / bytes_per_s).await;
        }
    }
}
