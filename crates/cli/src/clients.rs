//! Settings for Redis clients: passwords, users, TLS and limits. `docs/reference/limits.md` explains the limits.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use mnemon_node::{Bounds, KeyspaceEvents, NodeBuilder, RoleSpec, TlsSettings, UserSpec};

use crate::values::{address, redis_size, with_example};

/// Settings that concern Redis clients.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
#[command(next_help_heading = "Redis clients")]
pub(crate) struct ClientSettings {
    /// Maximum number of connected Redis clients [default: 10000].
    #[arg(long, env = "MNEMON_MAX_CLIENTS", value_name = "N")]
    pub(crate) max_clients: Option<usize>,

    /// Password of the default user; prefer the environment variable to the flag.
    #[arg(long, env = "MNEMON_PASSWORD", value_name = "PASSWORD", hide_env_values = true)]
    pub(crate) password: Option<String>,

    /// A user with rights on tables and channels, as NAME:PASSWORD:RIGHTS:TABLES:&CHANNEL (ada:secret:rw:users,orders*:&news); may be repeated.
    #[arg(long, env = "MNEMON_USER", value_name = "USER", hide_env_values = true, value_delimiter = ';', action = clap::ArgAction::Append)]
    pub(crate) user: Vec<UserSpec>,

    /// A user's role in the HTTP API and the console: NAME=viewer, operator or admin; may be repeated
    /// [default: default=admin].
    #[arg(long, env = "MNEMON_ROLE", value_name = "NAME=ROLE", value_delimiter = ',', action = clap::ArgAction::Append)]
    pub(crate) role: Vec<RoleSpec>,

    /// PEM file with the TLS certificate for Redis clients and HTTP.
    #[arg(long, env = "MNEMON_TLS_CERT", value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// PEM file with the certificate's private key.
    #[arg(long, env = "MNEMON_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,

    /// Separate TLS listen address for Redis clients [default: with a certificate, the RESP address accepts
    /// only TLS].
    #[arg(long, env = "MNEMON_RESP_TLS", value_name = "ADDR", value_parser = address, requires = "tls_cert")]
    pub(crate) resp_tls: Option<SocketAddr>,

    /// Seconds after which an idle client is disconnected; 0 disables the timeout [default: 0].
    #[arg(long, env = "MNEMON_CLIENT_TIMEOUT", value_name = "SECONDS", value_parser = time_bound("timeout"))]
    client_timeout: Option<String>,

    /// Seconds after which a client that does not read its replies is disconnected; 0 disables the timeout
    /// [default: 60].
    #[arg(long, env = "MNEMON_CLIENT_WRITE_TIMEOUT", value_name = "SECONDS", value_parser = time_bound("client-write-timeout"))]
    client_write_timeout: Option<String>,

    /// Idle seconds before TCP keepalive probes are sent to a client; 0 disables them [default: 300].
    #[arg(long, env = "MNEMON_TCP_KEEPALIVE", value_name = "SECONDS", value_parser = time_bound("tcp-keepalive"))]
    tcp_keepalive: Option<String>,

    /// Output buffer limits per client [default: normal 1gb 0 0 pubsub 32mb 8mb 60].
    #[arg(long, env = "MNEMON_CLIENT_OUTPUT_LIMIT", value_name = "LIMITS", value_parser = bound("client-output-buffer-limit"))]
    client_output_limit: Option<String>,

    /// Maximum size of a command argument [default: 512mb].
    #[arg(long, env = "MNEMON_MAX_ARGUMENT", value_name = "BYTES", value_parser = memory_bound("proto-max-bulk-len"))]
    max_argument: Option<String>,

    /// Maximum size of a request [default: 1gb].
    #[arg(long, env = "MNEMON_MAX_REQUEST", value_name = "BYTES", value_parser = memory_bound("client-query-buffer-limit"))]
    max_request: Option<String>,

    /// Total row size above which commands that need memory are rejected; 0 means no limit [default: 0].
    #[arg(long, env = "MNEMON_MAX_MEMORY", value_name = "BYTES", value_parser = memory_bound("maxmemory"))]
    max_memory: Option<String>,

    /// Keys of db0 to db15 that are evicted at --max-memory, as in Redis's maxmemory-policy, such as allkeys-lru
    /// [default: noeviction].
    #[arg(long, env = "MNEMON_MAX_MEMORY_POLICY", value_name = "POLICY", value_parser = bound("maxmemory-policy"))]
    max_memory_policy: Option<String>,

    /// Memory of the machine or cgroup to keep free, by rejecting commands that need memory; 0 means none
    /// [default: 5%, between 64mb and 1gb].
    #[arg(long, env = "MNEMON_MEMORY_RESERVE", value_name = "BYTES", value_parser = memory_bound("memory-reserve"))]
    memory_reserve: Option<String>,

    /// Memory limit for the requests and unread replies of all clients, in bytes or as a share of
    /// --max-memory such as 5%. Above it, the clients that use the most are disconnected; 0 means no limit
    /// [default: a quarter of the memory available to the process].
    #[arg(long, env = "MNEMON_MAX_CLIENT_MEMORY", value_name = "BYTES", value_parser = memory_bound("maxmemory-clients"))]
    max_client_memory: Option<String>,

    /// Commands that take longer are recorded in the slow log; -1 disables it [default: 10000].
    #[arg(long, env = "MNEMON_SLOWLOG_SLOWER_THAN", value_name = "MICROSECONDS", value_parser = bound("slowlog-log-slower-than"))]
    slowlog_slower_than: Option<String>,

    /// Maximum number of slow log entries [default: 128].
    #[arg(long, env = "MNEMON_SLOWLOG_MAX_LEN", value_name = "N", value_parser = bound("slowlog-max-len"))]
    slowlog_max_len: Option<String>,

    /// Classes of keyspace events that clients can subscribe to, as in Redis's notify-keyspace-events; KEA
    /// enables all [default: none].
    #[arg(long, env = "MNEMON_NOTIFY_KEYSPACE_EVENTS", value_name = "CLASSES")]
    notify_keyspace_events: Option<KeyspaceEvents>,

    /// Commands that one client runs before yielding to other clients [default: 1000].
    #[arg(long, env = "MNEMON_COMMANDS_PER_TURN", value_name = "N", value_parser = bound("commands-per-turn"))]
    commands_per_turn: Option<String>,

    /// Master name under which Sentinel clients find a usable node [default: none].
    #[arg(long, env = "MNEMON_SENTINEL", value_name = "NAME")]
    sentinel: Option<String>,

    /// Listen address that answers as a sentinel [default: port 26379 on the host of --resp].
    #[arg(long, env = "MNEMON_RESP_SENTINEL", value_name = "ADDR", value_parser = address, requires = "sentinel")]
    pub(crate) resp_sentinel: Option<SocketAddr>,

    /// Address at which Sentinel clients reach --resp [default: the host of the cluster address].
    #[arg(long, env = "MNEMON_ANNOUNCE_RESP", value_name = "HOST:PORT", value_parser = announced, requires = "sentinel")]
    announce_resp: Option<(String, u16)>,

    /// Address at which Sentinel clients reach --resp-sentinel [default: the announced host of --resp].
    #[arg(long, env = "MNEMON_ANNOUNCE_SENTINEL", value_name = "HOST:PORT", value_parser = announced, requires = "sentinel")]
    announce_sentinel: Option<(String, u16)>,

    /// Close a Redis client's connection instead of replying NOQUORUM or OUTCOMEUNKNOWN, so that its library retries.
    #[arg(long, env = "MNEMON_DISCONNECT_ON_OUTAGE")]
    disconnect_on_outage: bool,
}

fn announced(text: &str) -> Result<(String, u16), String> {
    let (host, port) = text.rsplit_once(':').unwrap_or_default();
    match (host.trim_matches(['[', ']']), port.parse()) {
        (host, Ok(port @ 1..)) if !host.is_empty() && !host.contains(char::is_whitespace) => {
            Ok((host.to_owned(), port))
        }
        _ => Err("expected a host and a port, such as cache-1.example.com:7070".to_owned()),
    }
}

/// Validates the text of a limit. It is parsed again when the node is built.
fn bound(name: &'static str) -> impl Fn(&str) -> Result<String, String> + Clone {
    move |text| Bounds::default().set(name, text).map(|()| text.to_owned())
}

/// Like `bound`, for seconds that may have a unit.
fn time_bound(name: &'static str) -> impl Fn(&str) -> Result<String, String> + Clone {
    move |text| bound(name)(&crate::values::seconds(..)(text)?.to_string())
}

/// Like `bound`, for an amount of memory. Its error includes an example.
fn memory_bound(name: &'static str) -> impl Fn(&str) -> Result<String, String> + Clone {
    move |text| bound(name)(&redis_size(text)).map_err(|cause| with_example(&cause))
}

impl ClientSettings {
    /// Whether a non-empty password is set.
    pub(crate) fn has_password(&self) -> bool {
        self.password.as_ref().is_some_and(|password| !password.is_empty())
    }

    /// The TLS settings, if a certificate was given. If `addr` is `None`, the plain listener's address serves
    /// TLS.
    pub(crate) fn tls_at(&self, addr: Option<SocketAddr>) -> Option<TlsSettings> {
        Some(TlsSettings { certificate: self.tls_cert.clone()?, key: self.tls_key.clone()?, addr })
    }

    /// The limits for clients.
    pub(crate) fn bounds(&self) -> Bounds {
        let mut bounds = Bounds::default();
        for (name, text) in [
            ("timeout", &self.client_timeout),
            ("client-write-timeout", &self.client_write_timeout),
            ("tcp-keepalive", &self.tcp_keepalive),
            ("client-output-buffer-limit", &self.client_output_limit),
            ("proto-max-bulk-len", &self.max_argument),
            ("client-query-buffer-limit", &self.max_request),
            ("maxmemory", &self.max_memory),
            ("maxmemory-policy", &self.max_memory_policy),
            ("memory-reserve", &self.memory_reserve),
            ("maxmemory-clients", &self.max_client_memory),
            ("slowlog-log-slower-than", &self.slowlog_slower_than),
            ("slowlog-max-len", &self.slowlog_max_len),
            ("commands-per-turn", &self.commands_per_turn),
        ] {
            if let Some(text) = text {
                bounds.set(name, text).expect("validated while parsing the arguments");
            }
        }
        bounds.disconnect_on_outage = self.disconnect_on_outage;
        bounds.max_clients = self.max_clients.unwrap_or(bounds.max_clients);
        bounds
    }

    /// Applies these settings to the builder.
    pub(crate) fn apply(&self, mut node: NodeBuilder) -> NodeBuilder {
        node = node.bounds(self.bounds());
        if let Some(events) = self.notify_keyspace_events {
            node = node.keyspace_events(events);
        }
        if let Some(name) = &self.sentinel {
            node = node.sentinel(name);
        }
        node = self.resp_sentinel.into_iter().fold(node, NodeBuilder::resp_sentinel);
        if let Some((host, port)) = &self.announce_resp {
            node = node.announce_resp(host, *port);
        }
        if let Some((host, port)) = &self.announce_sentinel {
            node = node.announce_sentinel(host, *port);
        }
        if let Some(password) = &self.password {
            node = node.password(password);
        }
        if let Some(tls) = self.tls_at(self.resp_tls) {
            node = node.tls(tls);
        }
        node = self.role.iter().cloned().fold(node, NodeBuilder::role);
        self.user.iter().cloned().fold(node, NodeBuilder::user)
    }
}
