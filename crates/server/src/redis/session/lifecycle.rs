//! How far a connection is on its way from open to closed.
//!
//! The socket and the commands end independently: a connection that starts no more commands may still send replies, and the
//! commands of a client that has hung up still run. No transition is ever undone.

/// The state of a connection's life. It begins open.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionLifecycle {
    /// Stays set after a disconnect, because a transaction that is still running must go on skipping its reads.
    has_hung_up: bool,
    is_disconnected: bool,
    is_draining: bool,
    is_refused: bool,
}

impl ConnectionLifecycle {
    /// The server starts no further command, and closes the socket after the last reply.
    pub(crate) fn drain(&mut self) {
        self.is_draining = true;
    }

    /// The client has closed its socket. The commands that have arrived still run, and their replies are dropped.
    pub(crate) fn hang_up(&mut self) {
        self.has_hung_up |= !self.is_disconnected;
    }

    /// The server has closed the socket. Only the writes that have begun are finished.
    pub(crate) fn disconnect(&mut self) {
        self.is_disconnected = true;
    }

    /// The namespace of a login has too many connections. This one closes after the error, without waiting for its client.
    pub(crate) fn refuse(&mut self) {
        self.is_refused = true;
    }

    /// Whether commands start and their replies are sent.
    #[inline]
    pub(crate) fn is_open(self) -> bool {
        self.can_send() && !self.is_draining
    }

    /// Whether the socket still takes replies.
    #[inline]
    pub(crate) fn can_send(self) -> bool {
        !self.has_hung_up && !self.is_disconnected
    }

    /// Whether the connection takes no further command from its input.
    #[inline]
    pub(crate) fn is_closing(self) -> bool {
        self.is_disconnected() || self.is_draining
    }

    pub(crate) fn is_draining(self) -> bool {
        self.is_draining
    }

    #[inline]
    pub(crate) fn has_hung_up(self) -> bool {
        self.has_hung_up
    }

    #[inline]
    pub(crate) fn is_disconnected(self) -> bool {
        self.is_disconnected
    }

    pub(crate) fn is_refused(self) -> bool {
        self.is_refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_replies_end_independently_and_never_resume() {
        for (transitions, expected) in [
            ("", "open sends"),
            ("refuse", "open sends refused"),
            ("drain", "sends closing draining"),
            ("hang_up", "hung_up"),
            ("hang_up drain", "closing draining hung_up"),
            ("drain hang_up", "closing draining hung_up"),
            ("disconnect", "closing disconnected"),
            ("disconnect hang_up", "closing disconnected"),
            ("drain disconnect", "closing draining disconnected"),
            ("hang_up disconnect disconnect", "closing hung_up disconnected"),
        ] {
            let mut state = ConnectionLifecycle::default();
            for transition in transitions.split_whitespace() {
                match transition {
                    "refuse" => state.refuse(),
                    "drain" => state.drain(),
                    "hang_up" => state.hang_up(),
                    "disconnect" => state.disconnect(),
                    other => unreachable!("{other}"),
                }
            }
            let answers = [
                ("open", state.is_open()),
                ("sends", state.can_send()),
                ("closing", state.is_closing()),
                ("draining", state.is_draining()),
                ("hung_up", state.has_hung_up()),
                ("disconnected", state.is_disconnected()),
                ("refused", state.is_refused()),
            ];
            let holding: Vec<_> = answers.iter().filter(|it| it.1).map(|it| it.0).collect();
            assert_eq!(holding.join(" "), expected, "after {transitions:?}");
        }
    }
}
