//! Runs the job queues with their own client libraries, which are found through `NODE_PATH` and `PYTHONPATH`.
//!
//! A driver takes `QUEUE CONSUMERS SECONDS PORT…`. Its last line is a JSON array of the jobs' latencies in µs.

use std::time::Duration;

use super::Load;
use crate::command::CommandLine;
use crate::error::{Error, tail};
use crate::scratch::Scratch;

/// The time that a driver has to start and stop its workers.
const OVERHEAD_LIMIT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy)]
pub(super) enum Library {
    BullMq,
    Celery,
}

impl Library {
    /// Why the library cannot be used, if that is so.
    pub(super) fn absence(self) -> Option<String> {
        let check = match self {
            Self::BullMq => CommandLine::new("node", ["-e", "require('bullmq'); require('ioredis')"]),
            Self::Celery => CommandLine::new("python3", ["-c", "import celery, redis"]),
        };
        check.run(OVERHEAD_LIMIT).is_err().then(|| format!("`{check}` fails"))
    }

    pub(super) fn run(self, queue: &str, load: Load<'_>) -> Result<Vec<u64>, Error> {
        let (interpreter, file, source) = match self {
            Self::BullMq => ("node", "bullmq_jobs.js", include_str!("bullmq_jobs.js")),
            Self::Celery => ("python3", "celery_jobs.py", include_str!("celery_jobs.py")),
        };
        let scratch = Scratch::new("queue")?;
        scratch.write(file, source)?;
        let fixed = [
            file.to_owned(),
            queue.to_owned(),
            load.consumers.to_string(),
            load.phase.as_secs_f64().to_string(),
        ];
        let command =
            CommandLine::new(interpreter, fixed.into_iter().chain(load.ports.iter().map(u16::to_string)));
        let output = command.run_in(&scratch, load.phase + OVERHEAD_LIMIT)?;
        output.lines().last().and_then(|line| serde_json::from_str(line).ok()).ok_or_else(|| Error::Output {
            command: command.to_string(),
            expected: "a JSON array of latencies",
            output: tail(output.as_bytes()),
        })
    }
}
