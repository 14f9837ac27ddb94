//! Converts panics into exit reasons that include the source location.
//!
//! Only a panic hook sees the location, and a program has only one hook. This module installs a hook once.
//! For a panic inside a process, it stores the location in a thread-local and prints nothing, because the
//! crash is reported when the process exits. It forwards all other panics to the previous hook. If the
//! program later installs a different hook, exit reasons lack the location and everything else still works.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::{Arc, Once};

use crate::reason::{ExitReason, PanicReport};

thread_local! {
    static IN_PROCESS: Cell<bool> = const { Cell::new(false) };
    static LOCATION: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Installs the hook. Later calls do nothing.
pub(crate) fn install_hook() {
    static ONCE: Once = Once::new();
    // A panicking thread cannot install a hook. The next system to be created installs it instead.
    if std::thread::panicking() {
        return;
    }
    ONCE.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if IN_PROCESS.try_with(Cell::get).unwrap_or(false) {
                record_location(info);
            } else {
                previous(info);
            }
        }));
    });
}

fn record_location(info: &PanicHookInfo<'_>) {
    let text = info.location().map(ToString::to_string);
    // Thread-locals are unavailable during thread teardown. Only the location is lost.
    let _: Result<(), _> = LOCATION.try_with(|location| {
        if let Ok(mut location) = location.try_borrow_mut() {
            *location = text;
        }
    });
}

/// Runs the process code `work` and returns a panic in it as an exit reason.
pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> Result<T, ExitReason> {
    let outer = IN_PROCESS.replace(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(work));
    IN_PROCESS.set(outer);
    outcome.map_err(|payload| {
        let location = LOCATION.take();
        ExitReason::Panic(Arc::new(PanicReport { message: message(&*payload), location }))
    })
}

fn message(payload: &(dyn Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "a panic without a message".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_reports_its_message_and_location() {
        install_hook();
        let Err(ExitReason::Panic(report)) = catch(|| panic!("no {}", 7)) else { panic!("a panic expected") };
        assert_eq!(report.message, "no 7");
        assert!(report.location.as_deref().is_some_and(|place| place.contains("panics.rs:")));
        let again = catch(|| -> u8 { panic::resume_unwind(Box::new(5)) });
        let Err(ExitReason::Panic(report)) = again else { panic!("a panic expected") };
        assert_eq!(report.location, None, "the place of an earlier panic is not used again");
    }

    #[test]
    fn nested_catches_leave_the_outer_one_in_force() {
        install_hook();
        let outcome = catch(|| {
            assert!(catch(|| panic!("inner")).is_err());
            assert!(IN_PROCESS.get());
            panic!("outer")
        });
        let Err(ExitReason::Panic(report)) = outcome else { panic!("a panic expected") };
        assert_eq!(report.message, "outer");
        assert!(!IN_PROCESS.get());
    }
}
