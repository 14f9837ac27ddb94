//! The message types that a mailbox holds.

use std::any::Any;
use std::fmt;

use crate::pid::{Pid, Ref};
use crate::reason::ExitReason;

/// A message of any type. The receiver downcasts it to the type that it expects.
///
/// ```
/// use mnemon_otp::Payload;
///
/// let payload = Payload::new(7_u32);
/// let payload = payload.downcast::<String>().expect_err("it is no text");
/// assert_eq!(payload.downcast::<u32>().expect("it is a number"), 7);
/// ```
pub struct Payload(Box<dyn Content>);

/// Any sendable value, with its type name for introspection.
trait Content: Any + Send {
    fn type_name(&self) -> &'static str;
}

impl<T: Any + Send> Content for T {
    fn type_name(&self) -> &'static str {
        std::any::type_name::<T>()
    }
}

impl Payload {
    /// Wraps `value`; one allocation.
    #[must_use]
    pub fn new<T: Any + Send>(value: T) -> Self {
        Self(Box::new(value))
    }

    /// Whether the payload is a `T`.
    #[must_use]
    pub fn is<T: Any>(&self) -> bool {
        let content: &dyn Any = &*self.0;
        content.is::<T>()
    }

    /// Borrows the value if it is a `T`.
    #[must_use]
    pub fn get<T: Any>(&self) -> Option<&T> {
        let content: &dyn Any = &*self.0;
        content.downcast_ref()
    }

    /// Unwraps the value as a `T`.
    ///
    /// # Errors
    /// Returns the payload unchanged if it has another type.
    pub fn downcast<T: Any>(self) -> Result<T, Self> {
        if !self.is::<T>() {
            return Err(self);
        }
        let content: Box<dyn Any> = self.0;
        Ok(*content.downcast().expect("its type was compared above"))
    }

    /// Returns the type name of the wrapped value.
    #[must_use]
    pub fn type_name(&self) -> &'static str {
        (*self.0).type_name()
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({})", self.type_name())
    }
}

/// A message received by a process. Only [`User`](Self::User) counts against the mailbox capacity.
#[derive(Debug)]
#[non_exhaustive]
pub enum Message {
    /// A value sent by a process or by other code.
    User(Payload),
    /// A timer set with [`send_after`](crate::System::send_after) fired.
    Timer {
        /// The timer.
        reference: Ref,
        /// The message that the timer carries.
        payload: Payload,
    },
    /// An exit signal, delivered to a process that traps exits.
    Exit {
        /// The process that exited or sent the signal.
        from: Pid,
        /// The exit reason.
        reason: ExitReason,
    },
    /// A monitored process exited or did not exist.
    Down {
        /// The monitor, which is no longer active.
        reference: Ref,
        /// The process.
        pid: Pid,
        /// The exit reason, or [`ExitReason::NoProcess`] if the process had already exited.
        reason: ExitReason,
    },
}

/// A message, or a system request that behaviours handle internally.
pub(crate) enum Envelope {
    Message(Message),
    System(Box<dyn Any + Send>),
}

impl Envelope {
    /// Whether the envelope counts against the mailbox capacity.
    pub(crate) fn is_counted(&self) -> bool {
        matches!(self, Self::Message(Message::User(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mailbox_slot_takes_four_words() {
        assert!(size_of::<Envelope>() <= 32, "{}", size_of::<Envelope>());
    }

    #[test]
    fn a_payload_shows_the_type_it_carries() {
        assert_eq!(format!("{:?}", Payload::new(1_u8)), "Payload(u8)");
        assert_eq!(Payload::new(5_i32).get::<i32>(), Some(&5));
    }
}
