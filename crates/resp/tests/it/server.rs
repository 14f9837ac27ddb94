//! The server over real sockets.

mod durable;
mod hostile;
mod keyspace;
mod limits;
mod operators;
mod rate;
mod scripts;
mod secure;
mod stopping;
mod stream;
mod stream_readers;
mod subscriber_counts;
mod tracking;
mod unsynced;
mod waiting;

#[test]
fn servers_do_the_same_where_commits_are_answered_later() {
    mnemon_testkit::run_again_late(&["server::", "clients::redis_rs"], &[]);
}
