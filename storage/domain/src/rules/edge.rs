//! Adds, admits and revokes edges, and appends their audit records. [`crate::edge`] decides what they receive.

use super::context::{Decision, DecisionContext, already_exists, done, not_found};
use super::host_factory::is_valid_host_id;
use super::writer::EffectWriter;
use crate::access::rbac::admin_role;
use crate::model::audit::{AuditTexts, EDGE_SEQUENCE_MAX, FIRST_EDGE_SOURCE, is_edge_source};
use crate::model::edge::{Edge, EdgeCommand, EdgePhase};
use crate::model::effect::{Row, RowKey};
use crate::model::event::Event;
use crate::model::outcome::{Rejection, reason};
use crate::model::records::{Digest, NewApiKey};
use crate::types::id::{ResourceKind, RoleId};

impl DecisionContext<'_> {
    pub(super) fn change_edge(&self, host: &RoleId, command: &EdgeCommand) -> Decision {
        self.require_node("manage edges")?;
        let known = self.state.edge(host);
        let mut events = Vec::new();
        let edge = match command {
            EdgeCommand::Add { names, token, expires_at, api_key, replaces } => {
                if !replaces && known.is_some_and(|edge| edge.phase == EdgePhase::Joined) {
                    return Err(already_exists("edge", host.identifier()));
                }
                events = self.create_host(host, api_key)?;
                Some(Edge {
                    names: names.clone(),
                    key: *token,
                    phase: EdgePhase::Invited(*expires_at),
                    added_at: known.map_or(self.at, |edge| edge.added_at),
                    audit_source: self.next_audit_source(),
                    // The certificate of the machine that is replaced stays valid.
                    certificate_expires_at: known.and_then(|edge| edge.certificate_expires_at),
                })
            }
            EdgeCommand::Join { token, key } => {
                let edge = known.filter(|edge| edge.key == *token && key != token);
                let edge = edge.filter(|edge| edge.is_invited(self.at));
                let edge = edge.ok_or(Rejection::Unauthenticated)?;
                Some(Edge { key: *key, phase: EdgePhase::Joined, ..edge.clone() })
            }
            EdgeCommand::Certify { key, expires_at } => {
                let edge = self.joined_edge(host, *key)?;
                let certificate_expires_at = edge.certificate_expires_at.max(Some(*expires_at));
                Some(Edge { certificate_expires_at, ..edge.clone() })
            }
            EdgeCommand::Revoke => {
                let edge = known.ok_or_else(|| not_found(host))?;
                if matches!(edge.phase, EdgePhase::Revoked(_)) {
                    return Ok(done(events));
                }
                Some(Edge { phase: EdgePhase::Revoked(self.at), ..edge.clone() })
            }
            EdgeCommand::Remove => known.map(|_| None).ok_or_else(|| not_found(host))?,
        };
        events.push(Event::EdgeChanged { host: host.clone(), edge: edge.map(Box::new) });
        Ok(done(events))
    }

    /// The source follows from the key, so an edge cannot write the records of another source.
    pub(super) fn append_edge_audit(
        &self,
        (host, key): (&RoleId, Digest),
        first: u64,
        lost: u64,
        texts: &AuditTexts,
    ) -> Decision {
        self.require_node("append to the audit chain")?;
        let source = self.joined_edge(host, key)?.audit_source;
        if first > EDGE_SEQUENCE_MAX {
            return Err(Rejection::Invalid(reason::audit_numbers_overflow()));
        }
        self.append_batch(source, first, lost, texts)
    }

    fn joined_edge(&self, host: &RoleId, key: Digest) -> Result<&Edge, Rejection> {
        let edge = self.state.edge(host);
        edge.filter(|edge| edge.phase == EdgePhase::Joined && edge.key == key)
            .ok_or(Rejection::Unauthenticated)
    }

    fn create_host(&self, host: &RoleId, key: &NewApiKey) -> Result<Vec<Event>, Rejection> {
        let owner = admin_role(host.account());
        if self.state.role(&owner).is_none() {
            return Err(not_found(&owner));
        }
        if host.kind() == ResourceKind::Host && self.state.role(host).is_some() {
            return Ok(Vec::new());
        }
        if host.kind() != ResourceKind::Host || !is_valid_host_id(host.identifier()) {
            return Err(Rejection::Invalid(reason::invalid_host_id(host.identifier())));
        }
        let (role, key) = (host.clone(), key.clone());
        Ok(vec![
            Event::RoleAdded { role: host.clone(), policy: None },
            Event::CredentialCreated { role, key, restricted_to: Vec::new() },
            Event::ResourceAdded { resource: host.clone(), owner, policy: None },
        ])
    }

    fn next_audit_source(&self) -> u64 {
        let mut sources = self.state.last_audit_sequences().keys();
        sources.rfind(|source| is_edge_source(**source)).map_or(FIRST_EDGE_SOURCE, |last| last + 1)
    }
}

impl EffectWriter<'_> {
    pub(super) fn edge_changed(&mut self, host: &RoleId, edge: Option<&Edge>) {
        let Some(edge) = edge else { return self.delete(RowKey::Edge(host.clone())) };
        // The row reserves the number, also after the edge is removed.
        if !self.state.last_audit_sequences().contains_key(&edge.audit_source) {
            self.put(Row::AuditSource(edge.audit_source, 0));
        }
        self.put(Row::Edge(host.clone(), edge.clone()));
    }
}
