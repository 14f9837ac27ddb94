//! The receipts of a replica whose group continues without its other voters.

use std::collections::BTreeSet;

use mnemon_platform::since_boot;
use mnemon_store::Replica;
use mnemon_store::receipts::RequestId;
use mnemon_store::two_phase::TransactionId;
use mnemon_testkit::Seed;

use super::{ELECTION_TICKS, Storm};
use crate::members::MemberId;
use crate::survivors::Survivors;

#[test]
fn the_receipts_of_a_recovered_replica_do_not_cover_earlier_requests() {
    for is_new_generation in [false, true] {
        let mut storm = Storm::new(3, Seed::of("the_receipts_of_a_recovered_replica").random(0));
        let ([_, survivor, _], sent_at) = (storm.cast(), since_boot());
        storm.pass(4 * ELECTION_TICKS, &[survivor], &[]);
        let running = storm.nodes[survivor].running.as_mut().unwrap();
        let replica = &running.raft_replica;
        let voter = running.engine.machine.members[&replica.membership().member].clone();
        if is_new_generation {
            replica.fence();
            replica.start_generation(voter, MemberId(3), false);
        } else {
            replica.recover(Survivors {
                voter,
                learners: BTreeSet::new(),
                last_member: MemberId(3),
                has_every_write: false,
            });
        }
        running.inbox.try_iter().try_for_each(|input| running.engine.take(input)).unwrap();
        let request = RequestId { message: TransactionId { coordinator: 7, number: 1 }, slot: 1, call: 0 };
        let covered = replica.store().receipts.find(request).unwrap_err();
        assert!(covered <= since_boot() - sent_at, "new generation: {is_new_generation}");
    }
}
