//! Limits on the server resources that clients may use, with their defaults. `docs/reference/limits.md` lists them all.

use mnemon_platform::system;
use mnemon_store::memory::default_reserve;

use crate::eviction_policy::EvictionPolicy;

/// The default output limit of a client without subscriptions.
const OUTPUT_BYTES: usize = 1 << 30;

/// A limit on a client's unread output, like Redis's `client-output-buffer-limit`. 0 disables a threshold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputLimit {
    /// The client is disconnected as soon as more than this many bytes are pending.
    pub hard: usize,
    /// The client is disconnected if more than this many bytes stay pending for
    /// [`soft_seconds`](Self::soft_seconds).
    pub soft: usize,
    /// How long the pending output may stay above [`soft`](Self::soft), in seconds.
    pub soft_seconds: u64,
}

/// A limit on the total memory of all client buffers, like Redis's `maxmemory-clients`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientMemoryLimit {
    /// A number of bytes; 0 means no limit.
    Bytes(u64),
    /// A percentage of [`Bounds::max_memory`]. There is no limit while that is 0.
    PercentOfMaxMemory(u8),
}

/// Resource limits for clients. Limits with a Redis parameter name can be changed at run time with
/// `CONFIG SET`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bounds {
    /// Maximum number of open connections (`maxclients`). Further connections receive an error and are
    /// closed. Default 10,000, as in Redis.
    pub max_clients: usize,
    /// The number of file descriptors available for clients, which is the largest value that
    /// `CONFIG SET maxclients` accepts. Fixed at startup. Default: no limit.
    pub client_descriptors: usize,
    /// Seconds after which an idle client is disconnected; 0 means never (`timeout`). Does not apply to
    /// subscribers, or to clients with unread output, which are covered by `write_timeout_s`. Default 0, as
    /// in Redis. A short timeout frees the slots of abandoned connections, but makes idle pools reconnect.
    pub idle_timeout_s: u64,
    /// Idle seconds before the operating system sends TCP keepalive probes; 0 disables them
    /// (`tcp-keepalive`). An unresponsive peer is disconnected after twice this time. Default 300, as in
    /// Redis.
    pub tcp_keepalive_s: u64,
    /// Seconds after which a client that reads none of its pending output is disconnected; 0 means never
    /// (`client-write-timeout`). Default 60.
    pub write_timeout_s: u64,
    /// Output limit for clients without subscriptions. The server stops running commands for a client that
    /// does not read, so in effect this limits the size of a single reply to a read. Default: 1 GiB, no soft limit.
    pub output_normal: OutputLimit,
    /// Output limit for clients with subscriptions. Default: 32 MiB, or 8 MiB for 60 seconds, as in Redis.
    pub output_pubsub: OutputLimit,
    /// Longest argument in bytes (`proto-max-bulk-len`). Default 512 MiB, as in Redis.
    pub max_bulk_len: usize,
    /// Longest request in bytes, which bounds the read buffer of a client (`client-query-buffer-limit`). Default 1 GiB,
    /// as in Redis.
    pub max_request_len: usize,
    /// Row memory in bytes above which writes are rejected; 0 means no limit (`maxmemory`). Default 0. Small writes
    /// may exceed it by about a mebibyte.
    pub max_memory: u64,
    /// The keys of `db0` to `db15` that are evicted to stay within `max_memory` and the process's memory
    /// (`maxmemory-policy`). Default: none.
    pub eviction_policy: EvictionPolicy,
    /// Limit on the unprocessed input and unread output of all clients together (`maxmemory-clients`). Above
    /// it, the clients with the largest buffers are disconnected, except those that set `CLIENT NO-EVICT`.
    /// Default: a quarter of the process's memory limit, or 0 (no limit) if that is unknown. Redis has no
    /// limit by default.
    pub max_client_memory: ClientMemoryLimit,
    /// Bytes of the machine's memory, or of the process's cgroup limit, to keep free (`memory-reserve`).
    /// Writes are rejected before they use it; 0 disables it. Default: 5% of that memory, at least 64 MiB and at
    /// most 1 GiB.
    pub memory_reserve: u64,
    /// Commands that take longer than this many microseconds are recorded in the slow log; a negative value
    /// disables it (`slowlog-log-slower-than`). Default 10,000, as in Redis.
    pub slowlog_slower_than_us: i64,
    /// Maximum number of slow log entries (`slowlog-max-len`). Default 128, as in Redis.
    pub slowlog_max_len: usize,
    /// Number of commands one client may run before yielding to other clients on its thread. Default 1,000. A
    /// higher value speeds up long pipelines slightly and raises the worst-case latency of other clients.
    pub batch_commands: u64,
    /// Whether to close a connection instead of replying `NOQUORUM` or `OUTCOMEUNKNOWN` (`disconnect-on-outage`).
    /// Client libraries treat that as transient. Default: no.
    pub disconnect_on_outage: bool,
}

impl Bounds {
    /// The limit on all client buffers in bytes; `None` if there is no limit.
    pub(crate) fn client_bytes(&self) -> Option<u64> {
        let bytes = match self.max_client_memory {
            ClientMemoryLimit::Bytes(bytes) => bytes,
            ClientMemoryLimit::PercentOfMaxMemory(percent) => self.max_memory / 100 * u64::from(percent),
        };
        (bytes > 0).then_some(bytes)
    }

    /// The output limit of a client that awaits the reply to a write. That reply may be the only copy of what the write
    /// has removed, so the limit is at least that of all client buffers together.
    pub(crate) fn output_after_write(&self, hard: usize) -> usize {
        let all_clients =
            self.client_bytes().map_or(OUTPUT_BYTES, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        if hard == 0 { 0 } else { hard.max(all_clients) }
    }

    /// The size of the largest reply to a pop that reaches its client, even through another node.
    pub(crate) fn popped_bytes_max(&self) -> usize {
        /// The limit between nodes, less the rest of the message.
        const FORWARDED_BYTES: u64 = (4 << 30) - (128 << 20);
        let output = Some(self.output_after_write(self.output_normal.hard) as u64).filter(|bytes| *bytes > 0);
        let limit = output.into_iter().chain(self.client_bytes()).fold(FORWARDED_BYTES, u64::min);
        // The client's buffers also hold its input, and up to a mebibyte of earlier replies.
        usize::try_from(limit - (limit / 2).min(2 << 20)).unwrap_or(usize::MAX)
    }

    /// Sets a limit, using the parameter name and value syntax of `CONFIG SET`.
    ///
    /// ```
    /// let mut bounds = mnemon_resp::Bounds::default();
    /// bounds.set("maxmemory", "100mb")?;
    /// assert_eq!(bounds.max_memory, 100 << 20);
    /// assert!(bounds.set("maxmemory", "much").is_err());
    /// # Ok::<(), String>(())
    /// ```
    ///
    /// # Errors
    /// Returns a message that describes the invalid name or value.
    pub fn set(&mut self, parameter: &str, value: &str) -> Result<(), String> {
        crate::command::set_bound(self, parameter, value)
    }
}

impl Default for Bounds {
    fn default() -> Self {
        let limit = system::memory_limit().unwrap_or(0);
        Self {
            max_clients: 10_000,
            client_descriptors: usize::MAX,
            idle_timeout_s: 0,
            tcp_keepalive_s: 300,
            write_timeout_s: 60,
            output_normal: OutputLimit { hard: OUTPUT_BYTES, soft: 0, soft_seconds: 0 },
            output_pubsub: OutputLimit { hard: 32 << 20, soft: 8 << 20, soft_seconds: 60 },
            max_bulk_len: 512 << 20,
            max_request_len: 1 << 30,
            max_memory: 0,
            eviction_policy: EvictionPolicy::default(),
            max_client_memory: ClientMemoryLimit::Bytes(limit / 4),
            memory_reserve: default_reserve(limit),
            slowlog_slower_than_us: 10_000,
            slowlog_max_len: 128,
            batch_commands: 1_000,
            disconnect_on_outage: false,
        }
    }
}
