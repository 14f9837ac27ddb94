//! Process kinds, as shown by introspection.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The behaviour that a process implements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProcessKind {
    /// No behaviour: a plain process spawned with a body.
    #[default]
    Process,
    /// A [`GenServer`](crate::GenServer).
    GenServer,
    /// An [`Agent`](crate::Agent).
    Agent,
    /// A [`Task`](crate::Task).
    Task,
    /// A [`Supervisor`](crate::Supervisor).
    Supervisor,
    /// A [`DynamicSupervisor`](crate::DynamicSupervisor).
    DynamicSupervisor,
    /// An [`EventManager`](crate::EventManager).
    EventManager,
    /// The controller of [`Applications`](crate::Applications).
    ApplicationController,
}

impl ProcessKind {
    /// Returns the lower-case name used for display and serialisation.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Process => "process",
            Self::GenServer => "gen_server",
            Self::Agent => "agent",
            Self::Task => "task",
            Self::Supervisor => "supervisor",
            Self::DynamicSupervisor => "dynamic_supervisor",
            Self::EventManager => "event_manager",
            Self::ApplicationController => "application_controller",
        }
    }
}

impl ProcessKind {
    /// Whether this crate implements the process's message handling. If so, user code has no way to handle a
    /// shutdown signal sent to the process.
    pub(crate) fn is_builtin(self) -> bool {
        match self {
            Self::Supervisor | Self::DynamicSupervisor | Self::EventManager | Self::ApplicationController => {
                true
            }
            Self::Process | Self::GenServer | Self::Agent | Self::Task => false,
        }
    }
}

impl fmt::Display for ProcessKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The kind of a process and the name of the code that it runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Role {
    pub(crate) kind: ProcessKind,
    pub(crate) module: &'static str,
}

impl Role {
    pub(crate) const fn new(kind: ProcessKind, module: &'static str) -> Self {
        Self { kind, module }
    }

    /// The role of a process whose body or state has type `T`.
    pub(crate) fn of<T: ?Sized>(kind: ProcessKind) -> Self {
        Self::new(kind, module_of(std::any::type_name::<T>()))
    }
}

/// Converts a type name to a module name. A closure is named after its enclosing function.
fn module_of(type_name: &'static str) -> &'static str {
    type_name.split("::{{closure}}").next().unwrap_or(type_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closure_is_named_after_its_enclosing_function() {
        assert_eq!(module_of("line::door::child::{{closure}}::{{closure}}"), "line::door::child");
        assert_eq!(module_of("line::shelf::Shelf"), "line::shelf::Shelf");
    }

    #[test]
    fn a_kind_is_shown_as_it_is_serialised() {
        use ProcessKind as K;
        for kind in [
            K::Process,
            K::GenServer,
            K::Agent,
            K::Task,
            K::Supervisor,
            K::DynamicSupervisor,
            K::EventManager,
            K::ApplicationController,
        ] {
            assert_eq!(serde_json::to_value(kind).expect("a word"), kind.as_str());
            assert_eq!(kind.to_string(), kind.as_str());
        }
    }
}
