//! Tests the format with output of Erlang's `term_to_binary`, with random terms and with malformed input.

mod bounds;
mod erlang;
mod random;
