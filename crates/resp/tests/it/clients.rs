//! Runs third-party clients against this server, the way their users do.
//!
//! A test whose client is not installed reports that and passes; with `MNEMON_REQUIRE_CLIENTS=1` it fails.
//! The Python client comes from Debian's `python3-redis`. The JavaScript clients are the `ioredis` and
//! `redis` packages in the directory named by `MNEMON_NODE_MODULES`, which also holds `bullmq`,
//! `connect-redis`, `rate-limiter-flexible` and `socket.io` with its adapters. `celery`, `django-redis`,
//! `flask-limiter` and `rq` are in the directory named by `MNEMON_PYTHON_PACKAGES`.

mod redis_rs;
mod scripted;

/// Skips a test whose client is missing, or fails if clients are required.
pub(crate) fn skip(client: &str, why: &str) {
    let required = std::env::var_os("MNEMON_REQUIRE_CLIENTS").is_some_and(|value| value == "1");
    assert!(!required, "{client} cannot be used and MNEMON_REQUIRE_CLIENTS is set: {why}");
    println!("skipped: {client} cannot be used: {why}");
}
