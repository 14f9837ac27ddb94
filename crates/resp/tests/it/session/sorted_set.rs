//! Sorted sets.

use super::{Node, check};

#[test]
fn zadd_checks_its_condition_before_incrementing() {
    check(
        &mut Node::new().client(),
        &[
            ("ZADD z -inf a", ":1\r\n"),
            ("ZADD z NX INCR inf a", "$-1\r\n"),
            ("ZADD z XX INCR inf a", "-ERR resulting score is not a number (NaN)\r\n"),
        ],
    );
}
