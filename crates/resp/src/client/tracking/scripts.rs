//! Registers the undeclared keys of a tracking client's scripts, which are known only from their replies.

use std::sync::Arc;

use mnemon_table::{DATABASES, FormatLevel};

use crate::answer::Answer;
use crate::client::Client;
use crate::command::script::key_count;
use crate::command::{Command, Run};
use crate::executor::Execution;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Version};
use crate::script::used_keys::{self, UsedKeys};
use crate::tracking::{Mode, Moment};

/// Takes the keys out of the replies to a client's scripts.
struct Registration {
    host: Arc<Host>,
    client: u64,
    version: Version,
    /// The moment before the scripts ran, if their reads are tracked.
    start: Option<Moment>,
}

impl Registration {
    /// Returns the script's own reply.
    fn register(&self, answer: Answer) -> Answer {
        let (keys, answer) = UsedKeys::detach(answer, self.version);
        let Some(keys) = keys else { return answer };
        if !keys.is_complete() {
            self.host.invalidate_client(self.client);
        }
        for (database, key, is_written) in keys.iter().filter(|(database, ..)| *database < DATABASES) {
            if is_written {
                self.host.invalidate_readers(database, key, None);
            }
            if self.start.is_some() {
                self.host.track_key(self.client, database, key, self.start);
            }
        }
        answer
    }

    /// `places` are the positions of the scripts in a transaction.
    fn register_all(&self, answer: Answer, places: &[usize]) -> Answer {
        let Answer::All(answers) = answer else { return answer };
        let own = |(place, answer)| {
            if places.binary_search(&place).is_ok() { self.register(answer) } else { answer }
        };
        Answer::All(answers.into_iter().enumerate().map(own).collect())
    }
}

/// Whether a command is a script call that asks for its keys.
pub(super) fn lists_keys(command: &Command, args: Args<'_>) -> bool {
    matches!(command.run, Run::Script(_)) && used_keys::is_requested(args)
}

impl Client {
    /// Whether all nodes report the undeclared keys of scripts, and changes of field TTLs.
    pub(super) fn learns_all_changes(&self) -> bool {
        self.host().catalog.router().has_level(FormatLevel::SAFE_DEFAULTS)
    }

    /// The call that replaces a script of this client, so that its reply lists its keys.
    pub(in crate::client) fn script_with_keys(&self, command: &Command, args: Args<'_>) -> Option<ArgsBuf> {
        let is_replaced = matches!(command.run, Run::Script(_))
            && self.tracking.as_ref()?.options.mode != Mode::Broadcast
            && command.takes(args.len())
            && key_count(args).is_ok()
            && !used_keys::is_requested(args)
            && self.learns_all_changes();
        is_replaced.then(|| used_keys::request(args))
    }

    /// Runs a command of a tracking client.
    #[cold]
    pub(in crate::client) fn perform_tracked(
        &mut self,
        place: usize,
        command: &'static Command,
        args: Args<'_>,
    ) -> Execution {
        if let Some(script) = self.script_with_keys(command, args) {
            let execution = self.perform_known(place, command, script.as_args());
            return self.register_script_keys(execution);
        }
        let queue = self.transaction.queue().filter(|_| command.name == "exec");
        let queued = queue.into_iter().flat_map(|queue| queue.with_databases(0)).enumerate();
        let scripts = queued.filter(|(_, (command, args, _))| lists_keys(command, *args));
        let places = Vec::from_iter(scripts.map(|(place, _)| place));
        let execution = self.perform_known(place, command, args);
        if places.is_empty() {
            return execution;
        }
        let registration = self.registration();
        execution.map(move |answer| registration.register_all(answer, &places))
    }

    /// Completes the execution of a result of [`Self::script_with_keys`].
    pub(in crate::client) fn register_script_keys(&mut self, execution: Execution) -> Execution {
        let registration = self.registration();
        execution.map(move |answer| registration.register(answer))
    }

    fn registration(&mut self) -> Registration {
        let start = self.tracking.as_mut().and_then(|tracking| tracking.script_start.take());
        Registration { host: self.host().clone(), client: self.id(), version: self.version(), start }
    }
}
