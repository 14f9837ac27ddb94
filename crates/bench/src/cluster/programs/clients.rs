//! The programs that are a single command: a rate limiter's script, a `SET`, and the `MGET` of a page cache.

use super::Load;
use crate::client::Client;
use crate::clock;
use crate::error::Error;

pub(super) const CACHED_KEYS: u64 = 10_000;
const KEYS_PER_PAGE: u64 = 50;

/// Counts requests in a fixed window.
const LIMITER: &str = "local count = redis.call('INCR', KEYS[1]) \
    if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end \
    return count";

/// Runs the limiter on one key.
pub(super) fn limit_rate(load: Load<'_>) -> Result<Vec<u64>, Error> {
    let mut digest = String::new();
    for port in load.ports {
        digest = Client::connect(*port)?.ask_bulk(&["SCRIPT", "LOAD", LIMITER])?;
    }
    repeat(load, |client, _| write(client, load, &["EVALSHA", digest.trim_end(), "1", "limit", "1000"]))
}

/// Writes the keys of the page cache in turn.
pub(super) fn set_keys(load: Load<'_>) -> Result<Vec<u64>, Error> {
    let keys = cached_keys();
    repeat(load, |client, turn| write(client, load, &["SET", &keys[turn % keys.len()], "value"]))
}

/// Runs a command whose reply is one line.
fn write(client: &mut Client, load: Load<'_>, words: &[&str]) -> Result<Vec<String>, Error> {
    if load.waits_for_replica {
        client.ask_all(&[words, &["WAIT", "1", "0"]], 2)
    } else {
        client.ask(words, 1)
    }
}

fn cached_keys() -> Vec<String> {
    (0..CACHED_KEYS).map(|key| format!("key:{key:012}")).collect()
}

/// Reads pages of consecutive keys, which are in different hash slots.
pub(super) fn read_pages(load: Load<'_>) -> Result<Vec<u64>, Error> {
    let keys = cached_keys();
    let pages = Vec::from_iter(keys.chunks(KEYS_PER_PAGE as usize));
    repeat(load, |client, turn| {
        let words =
            Vec::from_iter(["MGET"].into_iter().chain(pages[turn % pages.len()].iter().map(String::as_str)));
        // The array's length, and the length and the bytes of each value.
        client.ask(&words, 1 + 2 * KEYS_PER_PAGE as usize)
    })
}

/// Lets each consumer repeat a request, and returns the latencies in µs. An error reply fails the measurement.
fn repeat(
    Load { ports, consumers, phase, .. }: Load<'_>,
    request: impl Fn(&mut Client, usize) -> Result<Vec<String>, Error> + Sync,
) -> Result<Vec<u64>, Error> {
    let began = clock::now();
    let consume = |consumer: usize| {
        let (mut client, mut latencies) = (Client::connect(ports[consumer % ports.len()])?, Vec::new());
        while began.elapsed() < phase {
            let sent = clock::now();
            let reply = request(&mut client, consumer + consumers * latencies.len())?;
            if let Some(error) = reply.first().filter(|line| line.starts_with('-')) {
                return Err(Error::Embedded(format!("a request has failed: {error}")));
            }
            latencies.push(sent.elapsed().as_micros() as u64);
        }
        Ok(latencies)
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..consumers).map(|consumer| scope.spawn(move || consume(consumer))));
        let results = threads.into_iter().map(|thread| thread.join().expect("a consumer does not panic"));
        Ok(results.collect::<Result<Vec<_>, Error>>()?.concat())
    })
}
