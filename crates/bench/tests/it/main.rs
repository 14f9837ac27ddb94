//! Runs the benchmark binary as a user would, with Redis on both sides. A script stands in for the Mnemon
//! server: it takes the same arguments and executes `redis-server`.

mod binary;
mod stand_in;
