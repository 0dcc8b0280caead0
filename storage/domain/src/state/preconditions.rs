//! Turns what a planner has read into a [`Precondition`], and checks one.
//!
//! Only the policy counts. The log assigns the versions of values itself, and logins must not make a plan stale.
//! Members compare the digest, so its input is part of the format of the log.

use aws_lc_rs::digest::{Context, SHA256};
use serde::Serialize;

use super::{ReadSet, State};
use crate::model::facet::{Facet, Facets};
use crate::model::feature_level::READ_SETS;
use crate::model::outcome::Rejection;
use crate::model::precondition::{PlanReads, Precondition, Query};
use crate::model::records::{
    Digest, Membership, MembershipKey, Permission, PermissionKey, Resource, Revision,
};
use crate::types::codec::{append, ranges};
use crate::types::id::{AccountName, Id, ResourceKind};
use crate::types::time::LogIndex;

impl State {
    /// The precondition of a plan for an account that has read `reads` from this state. See [`PlanReads::since`].
    pub fn precondition(
        &self,
        account: &AccountName,
        reads: &ReadSet,
        since: Option<LogIndex>,
    ) -> Precondition {
        match (self.feature_level() >= READ_SETS).then(|| reads.to_queries()).flatten() {
            Some(queries) => {
                let digest = self.digest_of(&queries);
                Precondition::Reads(Box::new(PlanReads { since, queries, digest, removals: None }))
            }
            None => self.revision(account).into(),
        }
    }

    pub(crate) fn check_precondition(
        &self,
        account: &AccountName,
        precondition: &Precondition,
    ) -> Result<(), Rejection> {
        match precondition {
            Precondition::Revision(planned) if *planned != self.revision(account) => {
                Err(Rejection::Stale { planned: *planned, current: self.revision(account) })
            }
            Precondition::Reads(reads) if reads.digest != self.digest_of(&reads.queries) => {
                Err(Rejection::STALE)
            }
            Precondition::Revision(_) | Precondition::Reads(_) => Ok(()),
        }
    }

    /// The revision of an account; 0 if it does not exist. Reading the account itself does not record its revision.
    pub fn revision(&self, account: &AccountName) -> Revision {
        self.note(|reads| reads.revisions.extend([account.clone()]));
        self.account(account).map_or(Revision(0), |account| account.revision)
    }

    fn digest_of(&self, queries: &[Query]) -> Digest {
        let (mut context, mut results) = (Context::new(&SHA256), Results(Vec::new()));
        for query in queries {
            self.write_result(query, &mut results);
            results.0.push(0);
            context.update(&results.0);
            results.0.clear();
        }
        let mut digest = Digest([0; 32]);
        digest.0.copy_from_slice(context.finish().as_ref());
        digest
    }

    fn write_result(&self, query: &Query, out: &mut Results) {
        match query {
            Query::Facets(id, _) if self.find(id).is_none() => {}
            Query::Facets(id, facets) => self.write_facets(id, *facets, out),
            Query::Membership(key) => {
                out.memberships(self.membership(key).map(|row| (key.clone(), row)));
            }
            Query::Permission(key) => {
                out.permissions(self.permission(key).map(|row| (key.clone(), row)));
            }
            Query::Inherited(id) => out.permissions(self.inherited_permissions(id)),
            Query::Prefix(account, ResourceKind::Folder, prefix) => out
                .add(18, self.folders_with_prefix(account, prefix).into_iter().map(|path| &**path)),
            Query::Prefix(account, kind, prefix) => {
                out.resources(
                    self.ids_with_prefix(account, *kind, prefix)
                        .filter_map(|id| Some((id, self.resource(id)?))),
                );
            }
            Query::Issuers(account) => {
                out.add(
                    4,
                    self.issuers(account)
                        .map(|(key, row)| (&key.issuer, &row.kind, row.max_ttl, &row.data.0)),
                );
            }
        }
    }

    fn write_facets(&self, id: &Id, facets: Facets, out: &mut Results) {
        if facets.contains(Facet::Record) {
            out.resources(self.resource(id).map(|row| (id, row)));
            out.add(5, self.role(id).map(|row| (row.created_at, &row.policy)));
        }
        if facets.contains(Facet::Annotations) {
            out.add(6, self.annotations(id).map(|(name, row)| (name, &row.value, &row.policy)));
        }
        if facets.contains(Facet::Permissions) {
            out.permissions(self.permissions(id));
        }
        if facets.contains(Facet::Permitted) {
            out.permissions(self.permissions_of_role(id));
        }
        if facets.contains(Facet::Members) {
            out.memberships(self.members(id));
            out.add(7, self.find(id).map_or(Vec::new(), |one| self.ids(self.slot(one).grantees())));
        }
        if facets.contains(Facet::Memberships) {
            out.memberships(self.grants_to(id));
            out.add(
                8,
                self.find(id).map_or(Vec::new(), |one| self.ids(self.slot(one).granted_roles())),
            );
        }
        if facets.contains(Facet::Subgroups) {
            out.add(19, self.subgroups(id));
        }
        if facets.contains(Facet::Owned) {
            out.add(9, self.owned_resources(id));
        }
        if facets.contains(Facet::Declared) {
            let declared = self.declared_by(id);
            out.add(10, declared.roles);
            out.add(11, declared.resources);
            out.add(12, declared.memberships);
            out.add(13, declared.permissions);
            out.add(14, declared.annotations);
        }
        if facets.contains(Facet::Texts) {
            out.add(15, self.policy_versions(id).into_iter().flat_map(|all| all.keys()));
            out.add(16, self.policy_versions_loaded_by(id));
        }
        if facets.contains(Facet::Credential) {
            out.add(17, self.credential(id).map(|row| ranges::format(&row.restricted_to)));
        }
    }
}

/// The encoded result of a query. Each item follows a tag for its type, and 0 ends the result.
struct Results(Vec<u8>);

impl Results {
    fn add<T: Serialize>(&mut self, tag: u8, items: impl IntoIterator<Item = T>) {
        for item in items {
            append(&mut self.0, &(tag, item));
        }
    }

    fn resources<'a>(&mut self, rows: impl IntoIterator<Item = (&'a Id, &'a Resource)>) {
        self.add(
            1,
            rows.into_iter().map(|(id, row)| (id, row.created_at, &row.owner, &row.policy)),
        );
    }

    fn memberships(&mut self, rows: impl IntoIterator<Item = (MembershipKey, Membership)>) {
        self.add(2, rows.into_iter().map(|(key, row)| (key, row.admin_option, row.policy)));
    }

    fn permissions(&mut self, rows: impl IntoIterator<Item = (PermissionKey, Permission)>) {
        self.add(3, rows.into_iter().map(|(key, row)| (key, row.policy)));
    }
}
