//! The audited commands of a connection that wait for their replies.

use crate::{
    access::audit::{Actor, Audit, AuditEvent, AuditOutcome, text},
    state::queues::Seq,
};

/// The audited commands of a connection that have no reply yet.
#[derive(Debug, Default)]
pub(crate) struct AuditedCommands(Vec<AuditedCommand>);

#[derive(Debug)]
pub(super) struct AuditedCommand {
    /// The place of the reply.
    pub(crate) seq: Seq,
    pub(crate) actor: Actor,
    pub(crate) command: &'static str,
    pub(crate) arguments: Vec<String>,
}

impl AuditedCommand {
    pub(crate) fn end(self, audit: &Audit, outcome: AuditOutcome) {
        let AuditedCommand { actor, command, arguments, .. } = self;
        audit.record(actor, AuditEvent::Command { command, arguments, outcome });
    }
}

impl AuditedCommands {
    pub(super) fn push(&mut self, command: AuditedCommand) {
        self.0.push(command);
    }

    /// Notes the reply at the place `seq`, as it was rendered.
    #[inline]
    pub(crate) fn replied(&mut self, audit: &Audit, seq: Seq, reply: &[u8]) {
        if !self.0.is_empty() {
            self.end(audit, seq, reply);
        }
    }

    #[cold]
    fn end(&mut self, audit: &Audit, seq: Seq, reply: &[u8]) {
        let Some(at) = self.0.iter().position(|command| command.seq == seq) else { return };
        self.0.remove(at).end(audit, reply.strip_prefix(b"-").map_or(AuditOutcome::Done, failure));
    }

    /// Forgets the latest command, because it has not started.
    pub(crate) fn cancel(&mut self) {
        self.0.pop();
    }

    /// The connection is gone.
    pub(crate) fn abandon(&mut self, audit: &Audit) {
        self.0.drain(..).for_each(|command| command.end(audit, AuditOutcome::Unknown));
    }
}

pub(super) fn failure(error: &[u8]) -> AuditOutcome {
    let code = error.split(|byte| !byte.is_ascii_uppercase()).next().unwrap_or_default();
    if code == b"UNKNOWN" { AuditOutcome::Unknown } else { AuditOutcome::Failed(text(code)) }
}
