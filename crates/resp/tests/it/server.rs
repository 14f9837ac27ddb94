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
mod waiting;
