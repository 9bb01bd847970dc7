//! How a row names the keyspace notification of its command.

/// Unless a variant says otherwise, the class of an event is that of its command's group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyEvent {
    /// If the command has changed its key. `del` follows if the key has become empty.
    OnChange(&'static str),
    /// Also if the value has stayed the same.
    OnSuccess(&'static str),
    /// If the destination has got a value, and otherwise `del` if it had one.
    Store(&'static str),
    /// For the source and the destination.
    Rename(&'static str, &'static str),
    /// `set`, and `expire` if the command gives an expiry.
    Set,
    /// `del` for each key.
    Delete,
    /// `expire`, `persist` or `del`.
    Expiry,
    /// The pop that the arguments name.
    Pop,
    /// A push and a pop.
    Move,
    /// `xgroup-createconsumer`, if the consumer that sends the command is new.
    NewConsumer,
    /// Redis has none.
    None,
}
