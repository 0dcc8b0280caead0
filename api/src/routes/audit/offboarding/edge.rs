//! Lists what a revoked edge has received, and what has not changed since. As for a user, the list is stored nowhere.
//!
//! The audit trail says what members have sent to it. If records may be missing, its present part is added.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::authenticator_names::{is_enabled, webservice};
use conclave_api_core::error::ApiError;
use conclave_api_core::services::Services;
use conclave_api_core::wire::time::{milliseconds, parse_iso8601};
use conclave_domain::edge::Part;
use conclave_domain::model::audit::{AuditCheckpoint, AuditRecord, is_edge_source};
use conclave_domain::model::edge::{EdgePhase, SERVE};
use conclave_domain::model::records::Version;
use conclave_domain::rules::lease::is_dynamic;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_operations::edge::RevokedEdge;
use conclave_storage::audit::Order;
use conclave_storage::{StorageError, View};

use super::values::{Sighting, Values, is_public_setting};
use super::{CLOCK_SKEW_MAX, Leaver};
use crate::routes::audit::arrival::wait_for_records;
use crate::routes::audit::losses::may_have_lost_records;
use crate::routes::audit::moves::Moves;

const JWT: &str = "authn-jwt";

/// The search for what must be rotated after the revocation of an edge.
#[derive(Debug)]
pub struct EdgeExposure {
    late_members: usize,
    may_compare: bool,
}

impl EdgeExposure {
    /// Waits until the records that the members have written so far are in the audit chain. With `may_compare`, the
    /// list includes other secrets that have the same values.
    pub async fn prepare(services: &Services, may_compare: bool) -> Self {
        let members = services.state.read(|view| view.state.cluster_members().clone());
        Self { late_members: wait_for_records(services, &members, None).await, may_compare }
    }

    /// Fills in the lists and warnings of a report. Blocks, because it reads from the disk. Returns false if the host
    /// is not an edge, and the audit trail does not show that it ever was one.
    ///
    /// # Errors
    /// When the edge is not revoked, or the values cannot be compared.
    pub fn list(
        self,
        services: &Services,
        edge: &RoleId,
        report: &mut RevokedEdge,
    ) -> Result<bool, ApiError> {
        let (version, cipher) = (services.state.current(), services.cipher()?);
        let view = &version.view();
        let state = view.state;
        let (now, row) = (services.clock.now(), state.edge(edge));
        let (added_at, revoked_at) = match row.map(|row| (row.added_at, row.phase)) {
            Some((added_at, EdgePhase::Revoked(revoked_at))) => (added_at, revoked_at),
            Some(_) => return Err(ApiError::Unprocessable("it has since been replaced".into())),
            None => (Timestamp(0), now),
        };
        let mut received = Received::new(view, edge, revoked_at);
        if let Err(error) = received.search(added_at.before(CLOCK_SKEW_MAX)) {
            let reason = error.reason();
            tracing::warn!(%edge, ?error, "edge.exposure cannot search the audit chain");
            received.warnings.push(format!("the audit trail could not be searched: {reason}"));
        }
        if self.late_members > 0 {
            received.warnings.push(format!(
                "the newest audit records of {} of the members may not have arrived; repeat the command when all \
                 members are reachable",
                self.late_members
            ));
        }
        if row.is_some() {
            if !received.warnings.is_empty() {
                received.add_part();
            }
        } else if received.has_synced {
            let text = "the edge has been removed, so credentials that were replaced since then are also listed, and \
                        its certificate is not";
            received.warnings.push(text.to_owned());
        } else {
            return Ok(false);
        }

        let values = Values { view, cipher: &cipher, budget: Budget::UNLIMITED };
        let exposure =
            values.exposure(&received.variables, self.may_compare.then_some(edge.account()))?;
        if !self.may_compare && !received.variables.is_empty() {
            let text = "copies of the values are not listed, because you lack the update privilege on policy:root";
            received.warnings.push(text.to_owned());
        }
        received.warnings.extend(exposure.untraced.keys().map(|id| {
            format!("the value that it received of {id} is no longer stored, so copies of it cannot be found")
        }));
        let has_value = |id: &&Id| {
            let newest = state.secret(id).and_then(|secret| secret.versions.last_key_value());
            newest.is_some_and(|(_, record)| record.has_value())
        };
        let (current, mut deleted): (BTreeSet<_>, _) = exposure.current.keys().partition(has_value);
        deleted.extend(exposure.deleted.keys());
        report.secrets = current.into_iter().map(Id::to_text).collect();
        report.deleted_secrets = deleted.into_iter().map(Id::to_text).collect();

        let leaver = Leaver { view, user: edge, disabled_at: Some(revoked_at), now };
        let has_known_credential = |host: &&RoleId| {
            let mut secret_ids = state.secret_ids().of_host(host).into_iter();
            secret_ids.any(|(_, one)| one.created_at <= revoked_at && !one.is_expired(now))
                || leaver.may_know_key(host, revoked_at).unwrap_or(false)
        };
        report.hosts =
            received.hosts.iter().filter(has_known_credential).map(Id::to_text).collect();

        let enabled = services.settings().authenticators.clone();
        let is_accepted =
            |id: &&Id| state.resource(id).is_some() && is_enabled(&enabled, state, id);
        report.services = received.services.iter().filter(is_accepted).map(Id::to_text).collect();
        report.warnings = received.warnings;
        Ok(true)
    }
}

/// What an edge has or had.
struct Received<'a> {
    view: &'a View<'a>,
    edge: &'a RoleId,
    revoked_at: Timestamp,
    variables: BTreeMap<Id, Sighting>,
    hosts: BTreeSet<RoleId>,
    services: BTreeSet<Id>,
    warnings: Vec<String>,
    /// Whether a member has recorded a request with the key of an edge.
    has_synced: bool,
}

impl<'a> Received<'a> {
    fn new(view: &'a View<'a>, edge: &'a RoleId, revoked_at: Timestamp) -> Self {
        let (variables, hosts, services, warnings) = Default::default();
        Self { view, edge, revoked_at, variables, hosts, services, warnings, has_synced: false }
    }

    fn add_part(&mut self) {
        let (state, at) = (self.view.state, self.revoked_at);
        let part = Part::of(state, self.edge);
        for id in part.secrets {
            let mut versions = state.secret(&id).into_iter().flat_map(|one| one.versions.iter());
            if versions.any(|(_, record)| record.is_stored() && record.created_at <= at) {
                self.add_variable(&id, at, at);
            }
        }
        self.hosts.extend(part.hosts);
        self.services.extend(part.services);
    }

    /// Notes that the edge has the values that were set until `until`, the first of them since `at`.
    fn add_variable(&mut self, id: &Id, at: Timestamp, until: Timestamp) {
        if is_public_setting(id) || is_dynamic(self.view.state, id) {
            return;
        }
        let first = Sighting { at, until, has_moved: false };
        let known = self.variables.entry(id.clone()).or_insert(first);
        known.at = known.at.min(at);
        known.until = known.until.max(until);
    }

    /// Keeps what it has found before an error.
    fn search(&mut self, since: Timestamp) -> Result<(), ApiError> {
        let unreadable = |fault| ApiError::unreadable_chain(&fault);
        // The host may have been an edge before, which was removed.
        let mut earlier = Self::new(self.view, self.edge, self.revoked_at);
        if since > Timestamp(0) {
            earlier.read_records(Timestamp(0), Some(since)).map_err(unreadable)?;
        }
        let since = if earlier.has_synced { Timestamp(0) } else { since };
        self.read_records(since, None).map_err(unreadable)?;
        let moves = Moves::search(self.view, self.edge.account(), since, Budget::UNLIMITED)?;
        for (id, Sighting { at, until, .. }) in self.variables.clone() {
            for name in moves.later_names(&id, at.before(CLOCK_SKEW_MAX)) {
                self.add_variable(name, at, until);
            }
        }
        for (id, sighting) in &mut self.variables {
            sighting.has_moved = moves.has_left(id, sighting.at);
        }
        if may_have_lost_records(self.view, since, Budget::UNLIMITED)? {
            let text = "audit records may have been lost in a restore, a recovery, a promotion or the removal \
                        of an unreachable member";
            self.warnings.push(text.to_owned());
        }
        Ok(())
    }

    fn read_records(
        &mut self,
        since: Timestamp,
        until: Option<Timestamp>,
    ) -> Result<(), StorageError> {
        let filter = AuditFilter {
            user: Some(self.edge.to_text()),
            result: Some("success".to_owned()),
            since: Some(milliseconds(since)),
            until: until.map(milliseconds),
            ..AuditFilter::default()
        };
        let view = self.view;
        let (chain, mut numbers, mut has_gaps) = (view.audit_chain(), 0..u64::MAX, false);
        while !numbers.is_empty() {
            let visit = |_, record: AuditRecord| {
                // Only members know what they have sent, and an edge can report anything.
                if is_edge_source(record.node) {
                    return ControlFlow::Continue(());
                }
                if let Some(stored) = StoredRecord::from_text(&record.text) {
                    if stored.user == filter.user && filter.matches_content(&[], &stored) {
                        self.add_record(&stored);
                    }
                } else {
                    has_gaps |= AuditCheckpoint::from_text(&record.text).is_none();
                }
                ControlFlow::Continue(())
            };
            numbers = chain.search(&filter.query(), numbers, Order::NewestFirst, visit)?.remaining;
        }
        if has_gaps {
            self.warnings.push("the audit trail has a gap, where a member has lost records".into());
        }
        if filter.retention_boundary(chain)?.is_some() {
            let text =
                "the audit trail does not reach back to the time at which the edge was added";
            self.warnings.push(text.to_owned());
        }
        Ok(())
    }

    fn add_record(&mut self, record: &StoredRecord) {
        let id = |name| record.field(name)?.parse::<Id>().ok();
        let action = (record.msgid.as_str(), record.operation.as_str());
        self.has_synced |= action == ("edge", "sync");
        if action == ("edge", SERVE) {
            self.hosts.extend(id("role"));
        } else if action == ("fetch", "fetch")
            && let Some(variable) = id("resource").filter(|id| id.kind() == ResourceKind::Variable)
        {
            let at = parse_iso8601(&record.at).unwrap_or(self.revoked_at);
            let latest = at.after(CLOCK_SKEW_MAX).min(self.revoked_at);
            let set_at = self.set_at(&variable, record.field("version"));
            self.services.extend(service_of_setting(&variable));
            self.add_variable(&variable, at, set_at.map_or(latest, |time| time.min(latest)));
        }
    }

    /// When a version was set. Unlike the time of a record, this excludes a value that was set just afterward.
    fn set_at(&self, variable: &Id, version: Option<&str>) -> Option<Timestamp> {
        let versions = &self.view.state.secret(variable)?.versions;
        Some(versions.get(&Version(version?.parse().ok()?))?.created_at)
    }
}

/// An edge receives the settings of each JWT service that it serves.
fn service_of_setting(variable: &Id) -> Option<Id> {
    let segments: Vec<_> = variable.identifier().splitn(4, '/').collect();
    let ["conjur", JWT, service, _] = segments[..] else { return None };
    webservice(variable.account(), JWT, Some(service)).filter(|_| is_public_setting(variable))
}
