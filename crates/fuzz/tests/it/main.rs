//! Checks the fuzzers' properties on the corpus files, on parts of them and on random bytes.
//!
//! Inputs that exposed a bug are kept in `fuzz/corpus/` with the prefix `found-`. Each regression test is in
//! the crate that was fixed.

mod corpus;
