//! Scripts: the script cache, the interpreter pool, and stopping of running scripts.
//!
//! A script runs on an overlay (see [`workspace`]) and becomes one commit. If another client changes a row
//! that it read, it runs again. After repeated conflicts, writers of those rows wait for it (see
//! [`mnemon_table::Turn`]). On a replicated database, the leader runs short scripts, which then cannot conflict (see
//! [`call`]).

pub(crate) mod call;
pub(crate) mod fetching;
mod leader;
pub(crate) mod pending_commit;
mod reach;
pub(crate) mod reply;
pub(crate) mod run;
pub(crate) mod sequence;
pub(crate) mod sharing;
pub(crate) mod used_keys;
pub(crate) mod workspace;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::{self, ThreadId};

use mnemon_script::{Interpreter, Limits, Script, ScriptError, Signals};
use parking_lot::Mutex;

/// Maximum number of scripts cached by `EVAL`.
const MAX_EVAL_SCRIPTS: usize = 1_000;
/// Maximum number of pooled interpreters.
const IDLE: usize = 64;
/// Maximum memory of a pooled interpreter in bytes.
const KEPT_BYTES: usize = 8 << 20;

/// A cached script.
#[derive(Debug)]
pub(crate) struct CachedScript {
    pub(crate) script: Script,
    /// Whether the script's last run was too slow for an I/O thread.
    pub(crate) is_long: AtomicBool,
    habit: call::Habit,
}

/// The scripts of a server.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    known: Mutex<Library>,
    /// Each interpreter with the thread that last used it, whose CPU may still have it in its cache.
    idle: Mutex<Vec<(ThreadId, Box<Interpreter>)>>,
    running: Mutex<Vec<Arc<Signals>>>,
    pub(crate) sharing: sharing::Sharing,
}

#[derive(Debug, Default)]
struct Library {
    by_digest: BTreeMap<Vec<u8>, Arc<CachedScript>>,
    /// Digests of the scripts that were not added by `SCRIPT LOAD`, oldest first.
    evictable: VecDeque<String>,
}

impl Scripts {
    /// Compiles and caches a script. With `lasts` it stays until the cache is flushed; otherwise newer
    /// scripts may evict it.
    pub(crate) fn compile_and_cache(
        &self,
        text: &[u8],
        lasts: bool,
    ) -> Result<Arc<CachedScript>, ScriptError> {
        let script = Script::new(text)?;
        if let Some(known) = self.find(script.digest().as_bytes()) {
            if lasts {
                self.known.lock().evictable.retain(|digest| digest != script.digest());
            }
            return Ok(known);
        }
        let mut interpreter = self.interpreter()?;
        interpreter.check(&script)?;
        self.return_to_pool(interpreter);
        let digest = script.digest().to_owned();
        let known =
            Arc::new(CachedScript { script, is_long: AtomicBool::new(false), habit: call::Habit::default() });
        let mut library = self.known.lock();
        library.by_digest.insert(digest.clone().into_bytes(), known.clone());
        if !lasts {
            library.evictable.push_back(digest);
            if library.evictable.len() > MAX_EVAL_SCRIPTS
                && let Some(oldest) = library.evictable.pop_front()
            {
                library.by_digest.remove(oldest.as_bytes());
            }
        }
        Ok(known)
    }

    /// Finds a script by its digest, ignoring case.
    pub(crate) fn find(&self, digest: &[u8]) -> Option<Arc<CachedScript>> {
        let library = self.known.lock();
        library.by_digest.get(digest).or_else(|| library.by_digest.get(&digest.to_ascii_lowercase())).cloned()
    }

    /// Clears the script cache.
    pub(crate) fn forget(&self) {
        *self.known.lock() = Library::default();
        self.idle.lock().clear();
    }

    /// Stops the scripts that run on blocking threads. Returns whether there were any.
    pub(crate) fn kill(&self) -> bool {
        let running = self.running.lock();
        running.iter().for_each(|signals| signals.kill());
        !running.is_empty()
    }

    fn interpreter(&self) -> Result<Box<Interpreter>, ScriptError> {
        let (own, mut idle) = (thread::current().id(), self.idle.lock());
        let position = idle.iter().rposition(|(user, _)| *user == own).or((!idle.is_empty()).then_some(0));
        let found = position.map(|position| idle.remove(position).1);
        drop(idle);
        found.map_or_else(|| Interpreter::new(Limits::default()).map(Box::new), Ok)
    }

    fn return_to_pool(&self, interpreter: Box<Interpreter>) {
        let mut idle = self.idle.lock();
        // An interpreter with a lot of garbage would leave too little memory for the next script.
        if idle.len() < IDLE && interpreter.used_memory() < KEPT_BYTES {
            idle.push((thread::current().id(), interpreter));
        }
    }
}
