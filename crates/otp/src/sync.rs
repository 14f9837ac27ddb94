//! Re-exports the locks and atomics that the kernel uses.
//!
//! Kernel modules import them only from here, so that the model test (`tests/model/main.rs`) can compile the
//! same files against the primitives of a scheduler that explores many interleavings.

pub(crate) use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

pub(crate) use parking_lot::{Mutex, MutexGuard, RwLock};
