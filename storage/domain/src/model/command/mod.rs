//! The commands that the log replicates.
//!
//! `decide` is a pure function, so a command carries everything else that it needs: the actor, the
//! time, random bytes and ciphertext. The binary format is in [`codec`], the logic in
//! [`crate::rules`].

pub mod codec;

pub use crate::model::arguments::{Actor, LoadMode, Proof, RequiredPrivilege};
use crate::model::event::Event;
use crate::model::precondition::Precondition;
use crate::model::records::RequestId;
use crate::model::subject::Subject;
pub use crate::model::tables::log::Command;
use crate::types::id::RoleId;
use crate::types::time::Timestamp;

/// A command with its request id, actor, time and client address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    /// A retry with the same id gets the same reply.
    pub request_id: RequestId,
    /// Who sent the command.
    pub actor: Actor,
    /// Wall clock of the node that took the request.
    pub at: Timestamp,
    /// Address of the client as text; empty for the operator.
    pub client_ip: String,
    /// The command.
    pub body: Command,
}

impl Command {
    /// This command for an actor with these groups from an identity provider, and of this incarnation.
    #[must_use]
    pub fn with_claims(self, groups: Vec<RoleId>, incarnation: Option<Timestamp>) -> Self {
        if groups.is_empty() && incarnation.is_none() {
            return self;
        }
        Self::AsMember { incarnation, groups, command: Box::new(self) }
    }

    /// What its planned changes depend on.
    pub fn precondition(&self) -> Option<&Precondition> {
        let (Self::LoadPolicy { based_on, .. } | Self::ChangeAccount { based_on, .. }) = self
        else {
            return None;
        };
        Some(based_on)
    }

    /// The changes that were planned before the proposal.
    pub fn planned_changes(&self) -> &[Event] {
        if let Self::LoadPolicy { changes, .. } | Self::ChangeAccount { changes, .. } = self {
            changes
        } else {
            &[]
        }
    }
}

impl Envelope {
    /// Another command of the same request.
    #[must_use]
    pub fn with_body(&self, body: Command) -> Self {
        let Self { request_id, at, .. } = *self;
        Self { request_id, actor: self.actor.clone(), at, client_ip: self.client_ip.clone(), body }
    }

    /// The feature level that the cluster must have before the command may be proposed. Raising the level itself
    /// requires none: it is proposed once all members support the new level.
    pub fn required_level(&self) -> u32 {
        // Not recursive because of a miscompilation: `5.max(required_level(inner))` always returns 5 in optimized builds
        // (Rust 1.95, LLVM 22).
        self.body.level(&self.actor).max(self.unwrapped().1.level(&self.actor))
    }

    /// Whether the command is refused while the other site may be accepting writes. The audit trail continues, and
    /// so does what is needed to repair the cluster.
    pub fn needs_site_lease(&self) -> bool {
        self.unwrapped().1.needs_site_lease()
    }

    /// The actor with its groups, for permission checks; `None` for a node.
    pub fn subject(&self) -> Option<Subject<'_>> {
        let Actor::Role(role) = &self.actor else { return None };
        Some(Subject { role, groups: self.unwrapped().0 })
    }

    /// The groups that an identity provider has assigned to the actor, and the command without its wrapper.
    pub fn unwrapped(&self) -> (&[RoleId], &Command) {
        if let Command::AsMember { groups, command, .. } = &self.body {
            (groups, command)
        } else if let Command::WithAudit { command, .. } = &self.body {
            (&[], command)
        } else {
            (&[], &self.body)
        }
    }
}
