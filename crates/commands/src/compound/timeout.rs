//! The timeout of the commands that may wait.

/// How long a pop waits for elements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PopTimeout {
    /// The pop tries each key once.
    NoWait,
    /// This many milliseconds.
    AfterMs(u64),
    /// Without a limit.
    Never,
}
