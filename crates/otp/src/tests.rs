//! Unit tests for the kernel's modules. The model test compiles those modules a second time with different
//! locks, so they cannot contain their own tests.

mod slot {
    use std::task::{Context, Poll, Waker};

    use crate::slot::{ReplyReceiver, slot};

    fn poll<T>(receiver: &mut ReplyReceiver<T>) -> Poll<Option<T>> {
        receiver.poll_take(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn the_first_answer_counts() {
        let (guard, mut receiver) = slot();
        let other = guard.sender().unwrap().clone();
        assert!(poll(&mut receiver).is_pending());
        assert!(guard.fill(1));
        assert!(!other.fill(2));
        assert_eq!(poll(&mut receiver), Poll::Ready(Some(1)));
    }

    #[test]
    fn dropping_the_guard_abandons_the_reply_despite_live_senders() {
        let (guard, mut receiver) = slot::<u8>();
        let other = guard.sender().unwrap().clone();
        drop(guard);
        assert!(!other.fill(2));
        assert_eq!(poll(&mut receiver), Poll::Ready(None));
    }

    #[test]
    fn a_late_answer_is_dropped() {
        let (guard, receiver) = slot();
        drop(receiver);
        assert!(!guard.sender().unwrap().is_awaited());
        assert!(!guard.fill(1));
    }
}

mod table {
    use crate::kind::{ProcessKind, Role};
    use crate::pid::Pid;
    use crate::process::Process;
    use crate::table::{SHARDS, Table};

    fn process(pid: Pid) -> Process {
        Process::new(pid, None, Role::of::<()>(ProcessKind::Process), 1)
    }

    #[test]
    fn a_stale_pid_does_not_match_a_reused_slot() {
        let table = Table::new(100);
        let old = table.insert(process).unwrap().pid;
        table.record_exit();
        table.remove(old);
        let all: Vec<Pid> = (0..SHARDS * 2).map(|_| table.insert(process).unwrap().pid).collect();
        assert!(all.iter().any(|pid| pid.index() == old.index()));
        assert!(table.get(old).is_none());
        table.remove(old);
        assert!(all.iter().all(|pid| table.get(*pid).is_some_and(|process| process.pid == *pid)));
        assert_eq!(table.len(), SHARDS * 2);
    }

    #[test]
    fn a_full_table_refuses_until_a_process_has_gone() {
        let table = Table::new(2);
        let first = table.insert(process).unwrap().pid;
        assert!(table.insert(process).is_some());
        assert!(table.insert(process).is_none());
        table.record_exit();
        table.remove(first);
        assert!(table.insert(process).is_some());
        assert_eq!(table.all().len(), 2);
    }
}
