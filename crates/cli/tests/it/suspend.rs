//! A node whose machine was suspended. The suspend is a `SIGSTOP` whose duration is removed from `CLOCK_MONOTONIC`.

use mnemon::{Clock, SystemClock};
use redis::{Connection, Value, cmd};

use crate::cluster::{Cluster, ask};
use crate::data::place;
use crate::nemesis::faults::{self, Machine};
use crate::partitions::ctl;
use crate::process::wait_until;

#[test]
fn a_leader_that_was_suspended_serves_no_stale_read() {
    let place = place("suspend");
    std::fs::create_dir_all(&place).unwrap();
    faults::build(&place);
    let machines = ["n1", "n2", "n3"].map(|name| Machine::new(&place.join(name)));
    let mut cluster = Cluster::found_in(place, &[], faults::environment);
    cluster.join();
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db0", "COPIES", "all"]).unwrap();
    wait_until(|| !ctl(&cluster, 0, &["nodes"]).contains("follower"));
    let leader = cluster.leader(0);
    let mut readers: Vec<Connection> = (0..20).map(|_| cluster.client(leader)).collect();
    ask::<()>(&mut readers[0], &["SET", "k", "old"]).unwrap();
    // Reads make the leader acquire a lease.
    readers.iter_mut().for_each(|reader| ask::<()>(reader, &["GET", "k"]).unwrap());

    cluster.node(leader).signal("STOP");
    let stopped = SystemClock.monotonic().unwrap();
    let mut writer = cluster.client((leader + 1) % 3);
    wait_until(|| ask::<()>(&mut writer, &["SET", "k", "new"]).is_ok());
    let read = cmd("GET").arg("k").get_packed_command();
    readers.iter_mut().for_each(|reader| reader.send_packed_command(&read).unwrap());
    let suspended = SystemClock.monotonic().unwrap() - stopped;
    machines[leader].set_suspended(i64::try_from(suspended.as_millis()).unwrap());
    cluster.node(leader).signal("CONT");
    for reader in &mut readers {
        assert_ne!(reader.recv_response().unwrap(), Value::BulkString(b"old".to_vec()));
    }
}
