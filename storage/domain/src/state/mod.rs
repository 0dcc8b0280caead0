//! The state in memory: all rows except secret values and audit records, with indexes for queries.
//!
//! All changes go through [`State::apply`], [`State::put`] and the [`builder`]. Rows may arrive in any order, even before the rows that
//! they refer to, so the state can be loaded from disk with a simple scan. Results are always
//! sorted by id or name, never by arrival.
//!
//! The cost of a query depends on the size of its result, not of the state: memberships are indexed
//! by role and by member, permissions by resource and by role, resources by owner, and all rows by
//! the policy that declared them. Every query [records what it reads](State::recording).

mod access_requests;
pub mod builder;
mod closure;
mod edges;
mod folders;
mod handle;
pub(crate) mod held_roles;
mod identities;
mod issued;
mod kv;
mod kv_rows;
mod leases;
mod logins;
mod lookup;
pub mod pki;
mod preconditions;
mod read_set;
mod recording;
mod replies;
mod secret_ids;
pub(crate) mod slot_view;
mod slots;
mod stages;
mod webhooks;
mod write;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use self::kv_rows::KvRows;
use crate::model::access_request::{TemporaryKey, TemporaryMembership};
use crate::model::annotation;
use crate::model::audit::AuditHead;
use crate::model::cluster::ClusterSettings;
use crate::model::cluster_ca::{CertificateKey, CertificateRecord};
use crate::model::effect::{Row, RowKey};
use crate::model::facet::Facet;
use crate::model::journal::Retention;
use crate::model::keys::{Compromise, RetiredRootKey, RootKeys};
use crate::model::records::{
    Account, Annotation, AuthenticatorConfig, Availability, ClusterMember, Credential, Digest,
    Fingerprint, HostFactoryToken, Issuer, IssuerKey, JoinToken, Membership, MembershipKey,
    Permission, PermissionKey, PolicyVersion, RejectedRotation, RequestId, Resource, Role, Secret,
    StoredReply, Version, WrappedKeyring,
};
use crate::model::recovery_set::{RecoveryRecord, RecoverySet};
use crate::model::retention_time::RetentionTime;
use crate::model::site::Sites;
use crate::model::tables::rows::{CaRow, PlainRows, Table};
use crate::state::pki::CaState;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};
use crate::types::persistent::{InlineMap, Map, Set};
use crate::types::time::{LogIndex, Timestamp};
pub use access_requests::AccessRequests;
use closure::ClosureCache;
pub(crate) use handle::{Handle, HandleSet};
pub use leases::Leases;
pub use read_set::ReadSet;
use replies::StoredReplies;
pub use secret_ids::SecretIds;
use slots::{MembershipEntry, PermissionEntry, Privilege, Slot, Slots};

/// The annotation that names the rotator of a variable.
pub const ROTATOR_ANNOTATION: &str = annotation::ROTATION_ROTATOR;
/// The annotation by which a policy declares a certificate.
pub const CERTIFICATE_ANNOTATION: &str = annotation::CERTIFICATE_PROFILE;
/// The annotation that makes a policy a KV mount.
pub const KV_ANNOTATION: &str = annotation::KV_VERSION;
/// The annotation that selects how a KV mount deletes secrets.
pub const KV_DELETION_ANNOTATION: &str = annotation::KV_DELETION;

/// The folders of one account that have permits; never empty.
#[derive(Debug, Default, Clone)]
struct Folders {
    by_path: InlineMap<Arc<str>, Handle>,
    /// The folders `PATH/.` again, by `PATH`, so that a check need not build their IDs.
    keys: InlineMap<Arc<str>, Handle>,
    /// The same for `PATH/./*`.
    subfolders: InlineMap<Arc<str>, Handle>,
    /// No path is longer. Saves a very deep ID from hashing each of its prefixes.
    length_max: usize,
}

/// All rows except secret values and audit records.
///
/// A clone is cheap and shares its memory with the original until either changes.
#[derive(Debug, Default, Clone)]
pub struct State {
    plain: PlainRows,
    accounts: Map<AccountName, Account>,
    accounts_by_key_id: InlineMap<Arc<str>, AccountName>,
    slots: Slots,
    /// Resources, sorted by id.
    resources: Map<AccountName, [InlineMap<Arc<str>, Handle>; ResourceKind::ALL.len()]>,
    /// The record that was put last. Resources of one policy load have equal records, and share one.
    last_resource: Option<Arc<Resource>>,
    /// Interned privilege names, with the number of permissions that use each.
    privileges: InlineMap<Privilege, usize>,
    closure_cache: ClosureCache,
    subgroups: InlineMap<RoleId, Set<RoleId>>,
    folders: InlineMap<AccountName, Folders>,
    /// Resources with a [`ROTATOR_ANNOTATION`].
    with_rotator: Set<ResourceId>,
    /// Policies with a [`CERTIFICATE_ANNOTATION`].
    with_certificate: Set<ResourceId>,
    /// Imported users whose directory entries have been renamed, by their new name.
    renamed_users: InlineMap<Arc<str>, Set<RoleId>>,
    stored_replies: StoredReplies,
    host_factory_tokens: Map<Digest, HostFactoryToken>,
    /// The keys of `host_factory_tokens`, by factory.
    tokens_by_factory: InlineMap<ResourceId, Set<Digest>>,
    /// The keys of `host_factory_tokens`, first to expire first.
    tokens_by_expiry: Set<(Timestamp, Digest)>,
    service_cas: CaState,
    /// Policies with a [`KV_ANNOTATION`].
    kv_mounts: Set<ResourceId>,
    leases: Leases,
    secret_ids: SecretIds,
    access_requests: Arc<AccessRequests>,
    /// By subject and webservice.
    login_revocations: Map<ResourceId, BTreeMap<ResourceId, i64>>,
    /// See [`Self::login_changes`].
    login_changes: u64,
    /// Counts the writes to the rows of [`KvRows`].
    kv_changes: u64,
    /// See [`Self::recording`].
    reads: Option<Arc<Mutex<ReadSet>>>,
}

/// The rows that one policy declared, each list sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeclaredRows {
    /// Roles.
    pub roles: Vec<RoleId>,
    /// Resources.
    pub resources: Vec<ResourceId>,
    /// Memberships, including those from ownership.
    pub memberships: Vec<MembershipKey>,
    /// Permissions.
    pub permissions: Vec<PermissionKey>,
    /// Annotations, by resource and name.
    pub annotations: Vec<(ResourceId, String)>,
}

/// Queries.
impl State {
    /// An empty state.
    pub fn new() -> Self {
        Self::default()
    }

    /// Builds a state from rows.
    pub fn from_rows(rows: Vec<Row>) -> Self {
        let mut state = Self::new();
        for row in rows {
            state.put(&row);
        }
        state
    }

    /// A clone for readers that keeps the role closures which they have cached in `previous`.
    /// `previous` must be an unchanged snapshot of an earlier version of this state.
    #[must_use]
    pub fn snapshot_after(&self, previous: &Self) -> Self {
        let mut snapshot = self.clone();
        snapshot.closure_cache.share_with(&previous.closure_cache);
        snapshot
    }

    /// An account.
    pub fn account(&self, name: &AccountName) -> Option<&Account> {
        self.note_tables(&[Table::Account]);
        self.accounts.get(name)
    }

    /// All accounts, by name.
    pub fn accounts(&self) -> impl Iterator<Item = (&AccountName, &Account)> {
        self.note_tables(&[Table::Account]);
        self.accounts.iter()
    }

    /// The account whose tokens carry this key id.
    pub fn account_by_key_id(&self, kid: &str) -> Option<(&AccountName, &Account)> {
        self.note_tables(&[Table::Account]);
        self.accounts.get_key_value(self.accounts_by_key_id.get(kid)?)
    }

    /// A role.
    pub fn role(&self, id: &RoleId) -> Option<&Role> {
        self.slot_for(Facet::Record, id)?.role.as_deref()
    }

    /// A resource.
    pub fn resource(&self, id: &ResourceId) -> Option<&Resource> {
        self.slot_for(Facet::Record, id)?.resource.as_deref()
    }

    /// The credentials of a user or host.
    pub fn credential(&self, role: &RoleId) -> Option<&Credential> {
        self.slot_for(Facet::Credential, role)?.role_data.as_ref()?.credential.as_ref()
    }

    /// The current set of recovery shares.
    pub fn recovery_set(&self) -> Option<&RecoverySet> {
        self.recovery_record().map(|record| &record.set)
    }

    /// The same, with the key that authenticates backups.
    pub fn recovery_record(&self) -> Option<&RecoveryRecord> {
        self.table(Table::RecoverySet).recovery_set.as_deref()
    }

    /// The secret IDs of all hosts.
    pub fn secret_ids(&self) -> &SecretIds {
        self.note_tables(&[Table::SecretId, Table::SecretIdRevocation]);
        &self.secret_ids
    }

    /// The rejected attempt to rotate the current version of a variable, unless another has been requested since.
    pub fn rejected_rotation(&self, variable: &ResourceId) -> Option<&RejectedRotation> {
        self.plain(Facet::Settings, variable).rejected_rotations.get(variable)
    }

    /// The versions of a secret; `None` if it has never had a value.
    pub fn secret(&self, resource: &ResourceId) -> Option<&Secret> {
        self.slots.secret(self.find_for(Facet::Secret, resource)?)
    }

    /// The version number for a value with this fingerprint, and whether it equals the current value.
    pub(crate) fn next_secret_version(
        &self,
        resource: &ResourceId,
        fingerprint: Fingerprint,
    ) -> (Version, bool) {
        match self.secret(resource).and_then(|secret| secret.versions.last_key_value()) {
            Some((current, record))
                if record.availability() == Availability::Available
                    && record.fingerprint.is_same_value(fingerprint) =>
            {
                (*current, true)
            }
            Some((current, _)) => (Version(current.0 + 1), false),
            None => (Version(1), false),
        }
    }

    /// Annotations, by name.
    pub fn annotations(&self, resource: &ResourceId) -> impl Iterator<Item = (&str, &Annotation)> {
        self.slot_for(Facet::Annotations, resource)
            .into_iter()
            .flat_map(|slot| slot.annotations.iter().map(|(name, record)| (&**name, record)))
    }

    /// One annotation.
    pub fn annotation(&self, resource: &ResourceId, name: &str) -> Option<&Annotation> {
        let annotations = &self.slot_for(Facet::Annotations, resource)?.annotations;
        annotation_position(annotations, name).ok().map(|at| &annotations[at].1)
    }

    /// Resources with the annotation [`ROTATOR_ANNOTATION`], sorted by id.
    pub fn resources_with_rotator(&self) -> impl Iterator<Item = &ResourceId> {
        self.note_annotations(ROTATOR_ANNOTATION);
        self.with_rotator.iter()
    }

    /// The imported users of all accounts whose directory entries have been renamed to this name.
    pub fn users_renamed_to<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = &'a RoleId> + use<'a> {
        self.note_annotations(annotation::SYNC_UPSTREAM_NAME);
        self.renamed_users.get(name).into_iter().flat_map(Set::iter)
    }

    /// Policies that declare a certificate, sorted by id.
    pub fn policies_with_certificate(&self) -> impl Iterator<Item = &ResourceId> {
        self.note_annotations(CERTIFICATE_ANNOTATION);
        self.with_certificate.iter()
    }

    /// Permission rows on a resource, by role and privilege.
    pub fn permissions(&self, resource: &ResourceId) -> Vec<(PermissionKey, Permission)> {
        let Some(slot) = self.slot_for(Facet::Permissions, resource) else { return Vec::new() };
        sorted(slot.permissions.iter().map(|grant| self.permission_row(slot, grant)))
    }

    /// Permissions granted directly to a role, by resource and privilege.
    pub fn permissions_of_role(&self, role: &RoleId) -> Vec<(PermissionKey, Permission)> {
        self.permissions_of_role_on(role, None)
    }

    /// As [`Self::permissions_of_role`], optionally only on the resources of one kind.
    pub fn permissions_of_role_on(
        &self,
        role: &RoleId,
        kind: Option<ResourceKind>,
    ) -> Vec<(PermissionKey, Permission)> {
        let Some(handle) = self.find_for(Facet::Permitted, role) else { return Vec::new() };
        let resources =
            self.slots[handle].role_data.iter().flat_map(|side| side.permitted_resources.iter());
        let slots = resources.map(|resource| &self.slots[resource]);
        sorted(slots.filter(|slot| kind.is_none_or(|kind| slot.id.kind() == kind)).flat_map(
            |slot| {
                let own = slot.permissions.iter().filter(move |grant| grant.role == handle);
                own.map(move |grant| self.permission_row(slot, grant))
            },
        ))
    }

    /// One permission row.
    pub fn permission(&self, key: &PermissionKey) -> Option<Permission> {
        self.note_key(|| RowKey::Permission(key.clone()));
        let (slot, at) = self.permission_entry(key)?;
        Some(self.permission_row(slot, &slot.permissions[at]).1)
    }

    /// Membership rows whose role is this one, by member.
    pub fn members(&self, role: &RoleId) -> Vec<(MembershipKey, Membership)> {
        let Some(side) =
            self.slot_for(Facet::Members, role).and_then(|slot| slot.role_data.as_ref())
        else {
            return Vec::new();
        };
        sorted(side.members.iter().map(|((member, ownership), link)| {
            let key = MembershipKey {
                role: role.clone(),
                member: self.slots[*member].id.clone(),
                ownership: *ownership,
            };
            (key, self.membership_record(*link))
        }))
    }

    /// The groups and layers that a group or layer is granted to, sorted. Its other members are not read.
    pub(crate) fn subgroups(&self, role: &RoleId) -> Vec<RoleId> {
        self.note_facet(Facet::Subgroups, role);
        self.subgroups.get(role).into_iter().flat_map(Set::iter).cloned().collect()
    }

    /// Membership rows whose member is this one, by role.
    pub fn memberships(&self, member: &RoleId) -> Vec<(MembershipKey, Membership)> {
        self.note_facet(Facet::Owned, member);
        self.membership_rows(member, true)
    }

    /// The same, except for those of an owner. The cost does not depend on what the member owns.
    pub fn grants_to(&self, member: &RoleId) -> Vec<(MembershipKey, Membership)> {
        self.membership_rows(member, false)
    }

    fn membership_rows(
        &self,
        member: &RoleId,
        with_ownership: bool,
    ) -> Vec<(MembershipKey, Membership)> {
        let Some(handle) = self.find_for(Facet::Memberships, member) else { return Vec::new() };
        let rows = self.slots[handle].role_data.iter().flat_map(|side| side.memberships.iter());
        sorted(rows.take_while(|(ownership, _)| with_ownership || !ownership).filter_map(
            |(ownership, role)| {
                let slot = &self.slots[*role];
                let link = slot.role_data.as_ref()?.members.get(&(handle, *ownership))?;
                let key = MembershipKey {
                    role: slot.id.clone(),
                    member: member.clone(),
                    ownership: *ownership,
                };
                Some((key, self.membership_record(*link)))
            },
        ))
    }

    /// The requests for temporary access, and their memberships.
    pub fn access_requests(&self) -> &AccessRequests {
        self.note_tables(&[Table::AccessRequest, Table::TemporaryMembership]);
        &self.access_requests
    }

    /// The temporary members of a group, or the temporary memberships of a user or host, sorted.
    pub fn temporary_memberships(
        &self,
        role: &RoleId,
    ) -> Vec<(TemporaryKey, &TemporaryMembership)> {
        self.note_facet(Facet::Memberships, role);
        let Some(side) =
            self.slot_for(Facet::Members, role).and_then(|slot| slot.role_data.as_ref())
        else {
            return Vec::new();
        };
        let id = |other: &Handle| self.slots[*other].id.clone();
        let members = side
            .temporary_members
            .iter()
            .map(|other| TemporaryKey { group: role.clone(), member: id(other) });
        let groups = side
            .temporary_groups
            .iter()
            .map(|other| TemporaryKey { group: id(other), member: role.clone() });
        sorted(members.chain(groups).filter_map(|key| {
            let row = self.access_requests.membership(&key)?;
            Some((key, row))
        }))
    }

    /// One membership row.
    pub fn membership(&self, key: &MembershipKey) -> Option<Membership> {
        self.note_key(|| RowKey::Membership(key.clone()));
        let member = self.slots.find(&key.member)?;
        let side = self.slots.slot(&key.role)?.role_data.as_ref()?;
        side.members.get(&(member, key.ownership)).map(|link| self.membership_record(*link))
    }

    /// Resources that a role owns directly, sorted.
    pub fn owned_resources(&self, role: &RoleId) -> Vec<ResourceId> {
        let side = self.slot_for(Facet::Owned, role).and_then(|slot| slot.role_data.as_ref());
        self.ids(side.iter().flat_map(|side| side.owned_resources.iter()))
    }

    /// Existing rows that a policy declared.
    pub fn declared_by(&self, policy: &ResourceId) -> DeclaredRows {
        let handle = self.find_for(Facet::Declared, policy);
        let Some(side) = handle.and_then(|handle| self.slots[handle].policy_data.as_ref()) else {
            return DeclaredRows::default();
        };
        let id = |handle: Handle| self.slots[handle].id.clone();
        let mut declared = DeclaredRows {
            roles: self.ids(side.roles.iter()),
            resources: self.ids(side.resources.iter()),
            memberships: (side.memberships.iter())
                .map(|&(role, member, ownership)| MembershipKey {
                    role: id(role),
                    member: id(member),
                    ownership,
                })
                .collect(),
            permissions: (side.permitted_resources.iter())
                .flat_map(|resource| {
                    let slot = &self.slots[resource];
                    let own = slot.permissions.iter().filter(|grant| grant.policy == handle);
                    own.map(|grant| self.permission_row(slot, grant).0)
                })
                .collect(),
            annotations: (side.annotations.iter())
                .map(|(resource, name)| (id(*resource), name.to_string()))
                .collect(),
        };
        declared.memberships.sort_unstable();
        declared.permissions.sort_unstable();
        declared.annotations.sort_unstable();
        declared
    }

    /// The stored versions of a policy's text.
    pub fn policy_versions(
        &self,
        policy: &ResourceId,
    ) -> Option<&BTreeMap<u32, Arc<PolicyVersion>>> {
        self.slot_for(Facet::Texts, policy)?.policy_data.as_ref().map(|side| &side.versions)
    }

    /// The policy versions that a role loaded, by policy and number.
    pub fn policy_versions_loaded_by(&self, role: &RoleId) -> Vec<(ResourceId, u32)> {
        let side = self.slot_for(Facet::Texts, role).and_then(|slot| slot.role_data.as_ref());
        let loaded = side.iter().flat_map(|side| side.loaded_versions.iter());
        let mut keys: Vec<_> =
            loaded.map(|(policy, version)| (self.slots[*policy].id.clone(), *version)).collect();
        keys.sort_unstable();
        keys
    }

    /// Resources, optionally of one account or kind, sorted by id.
    pub fn resources(
        &self,
        account: Option<&AccountName>,
        kind: Option<ResourceKind>,
    ) -> impl Iterator<Item = (&ResourceId, &Resource)> {
        self.resource_handles(account, kind).filter_map(|handle| self.resource_row(handle))
    }

    pub(crate) fn resource_handles(
        &self,
        account: Option<&AccountName>,
        kind: Option<ResourceKind>,
    ) -> impl Iterator<Item = Handle> {
        match account {
            Some(account) => self.note_prefix(account, kind, ""),
            None => self.note_tables(&[Table::Resource]),
        }
        let range = match account {
            Some(name) => (Bound::Included(name.clone()), Bound::Included(name.clone())),
            None => (Bound::Unbounded, Bound::Unbounded),
        };
        self.resources
            .range(range)
            .flat_map(move |(_, kinds)| {
                let matches_kind = move |one: &ResourceKind| kind.is_none_or(|kind| kind == *one);
                ResourceKind::ALL
                    .into_iter()
                    .filter(matches_kind)
                    .flat_map(|kind| kinds[kind as usize].iter().map(|(_, handle)| handle))
            })
            .copied()
    }

    /// Resources of all accounts with ids greater than `after`, sorted by id.
    pub fn resources_after<'a>(
        &'a self,
        after: Option<&'a ResourceId>,
    ) -> impl Iterator<Item = (&'a ResourceId, &'a Resource)> {
        self.note_tables(&[Table::Resource]);
        let first =
            after.map_or(Bound::Unbounded, |after| Bound::Included(after.account().clone()));
        self.resources
            .range((first, Bound::Unbounded))
            .flat_map(move |(account, kinds)| {
                let after = after.filter(|after| after.account() == account);
                let ahead =
                    move |kind: &ResourceKind| after.is_none_or(|after| *kind >= after.kind());
                ResourceKind::ALL.into_iter().filter(ahead).flat_map(move |kind| {
                    let after = after.filter(|after| after.kind() == kind);
                    let first =
                        after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.identifier()));
                    kinds[kind as usize].range::<str>((first, Bound::Unbounded))
                })
            })
            .filter_map(|(_, handle)| self.resource_row(*handle))
    }

    /// Resources of an account, of any kind, whose identifier starts with `prefix`, sorted by id.
    pub fn resources_with_prefix<'a>(
        &'a self,
        account: &AccountName,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a ResourceId, &'a Resource)> {
        self.note_prefix(account, None, prefix);
        let kinds = self.resources.get(account).into_iter().flatten();
        kinds
            .flat_map(move |by_identifier| {
                by_identifier
                    .range::<str>((Bound::Included(prefix), Bound::Unbounded))
                    .take_while(move |(identifier, _)| identifier.starts_with(prefix))
            })
            .filter_map(|(_, handle)| self.resource_row(*handle))
    }

    /// The current keyring.
    pub fn keyring(&self) -> Option<&WrappedKeyring> {
        self.table(Table::Keyring).keyring.as_deref()
    }

    /// `None` while the cluster has its first root key.
    pub fn root_keys(&self) -> Option<&RootKeys> {
        self.table(Table::RootKeys).root_keys.as_deref()
    }

    /// All root keys that have been replaced, oldest first.
    pub fn retired_root_keys(&self) -> &[RetiredRootKey] {
        self.root_keys().map_or(&[], |keys| &keys.retired)
    }

    /// The latest rotation of all keys.
    pub fn compromise(&self) -> Option<&Compromise> {
        self.root_keys()?.compromise.as_ref()
    }

    /// The current members of the cluster, by node id.
    pub fn cluster_members(&self) -> &BTreeMap<u64, ClusterMember> {
        &self.table(Table::Member).cluster_members
    }

    /// A join token that has not been used.
    pub fn join_token(&self, digest: &Digest) -> Option<&JoinToken> {
        self.table(Table::JoinToken).join_tokens.get(digest)
    }

    /// All join tokens that have not been used.
    pub fn join_tokens(&self) -> impl Iterator<Item = (&Digest, &JoinToken)> {
        self.table(Table::JoinToken).join_tokens.iter()
    }

    /// The stored reply to a request.
    pub fn stored_reply(&self, request: &RequestId) -> Option<&StoredReply> {
        self.note_tables(&[Table::Answered]);
        self.stored_replies.get(request)
    }

    /// Number of stored replies.
    pub fn stored_reply_count(&self) -> usize {
        self.note_tables(&[Table::Answered]);
        self.stored_replies.len()
    }

    /// Log index and request id of the stored replies, oldest first.
    pub fn stored_replies_oldest_first(&self) -> impl Iterator<Item = (LogIndex, RequestId)> {
        self.note_tables(&[Table::Answered]);
        self.stored_replies.iter().map(|(request, reply)| (reply.index, request))
    }

    /// A host factory token, expired or not.
    pub fn host_factory_token(&self, digest: &Digest) -> Option<&HostFactoryToken> {
        self.note_key(|| RowKey::HostFactoryToken(*digest));
        self.host_factory_tokens.get(digest)
    }

    /// The tokens of a host factory, by digest.
    pub fn host_factory_tokens<'a>(
        &'a self,
        factory: &ResourceId,
    ) -> impl Iterator<Item = (&'a Digest, &'a HostFactoryToken)> {
        self.note_facet(Facet::Issued, factory);
        let digests = self.tokens_by_factory.get(factory).into_iter().flat_map(Set::iter);
        digests.filter_map(|digest| self.host_factory_tokens.get_key_value(digest))
    }

    /// All host factory tokens, by digest.
    pub fn all_host_factory_tokens(&self) -> impl Iterator<Item = (&Digest, &HostFactoryToken)> {
        self.note_tables(&[Table::HostFactoryToken]);
        self.host_factory_tokens.iter()
    }

    /// Host factory tokens that have expired at this time, ordered by expiry.
    pub fn expired_host_factory_tokens(&self, at: Timestamp) -> impl Iterator<Item = Digest> {
        self.note_tables(&[Table::HostFactoryToken]);
        self.tokens_by_expiry
            .iter()
            .take_while(move |(expires_at, _)| *expires_at <= at)
            .map(|(_, digest)| *digest)
    }

    /// The settings of an authenticator's webservice.
    pub fn authenticator_config(&self, webservice: &ResourceId) -> Option<AuthenticatorConfig> {
        self.plain(Facet::Settings, webservice).authenticator_configs.get(webservice).copied()
    }

    /// The settings of all authenticators' webservices, by id.
    pub fn authenticator_configs(
        &self,
    ) -> impl Iterator<Item = (&ResourceId, AuthenticatorConfig)> {
        self.table(Table::AuthenticatorConfig)
            .authenticator_configs
            .iter()
            .map(|(id, config)| (id, *config))
    }

    /// An issuer.
    pub fn issuer(&self, key: &IssuerKey) -> Option<&Issuer> {
        self.note_key(|| RowKey::Issuer(key.clone()));
        self.plain.issuers.get(key)
    }

    /// The issuers of an account, by name.
    pub fn issuers<'a>(
        &'a self,
        account: &'a AccountName,
    ) -> impl Iterator<Item = (&'a IssuerKey, &'a Issuer)> {
        let first = IssuerKey { account: account.clone(), issuer: String::new() };
        self.table(Table::Issuer)
            .issuers
            .range(first..)
            .take_while(move |(key, _)| key.account == *account)
    }

    /// The first and last record of the audit chain.
    pub fn audit_head(&self) -> AuditHead {
        self.table(Table::AuditHead).audit_head.as_deref().copied().unwrap_or_default()
    }

    /// The position of the cluster's collector in the audit chain; `None` if there has never been a collector.
    pub fn audit_delivered(&self) -> Option<u64> {
        self.table(Table::AuditDelivered).audit_delivered.as_deref().copied()
    }

    /// Sequence of the last record of a node in the audit chain; 0 if there is none.
    pub fn last_audit_sequence(&self, node: u64) -> u64 {
        self.table(Table::AuditSource).last_audit_sequences.get(&node).copied().unwrap_or(0)
    }

    /// Sequence of the last record in the audit chain, by node.
    pub fn last_audit_sequences(&self) -> &BTreeMap<u64, u64> {
        &self.table(Table::AuditSource).last_audit_sequences
    }

    /// The cluster's feature level; see [`crate::model::feature_level`].
    pub fn feature_level(&self) -> u32 {
        self.table(Table::Level).feature_level.as_deref().copied().unwrap_or_default()
    }

    /// The certificate authorities for services.
    pub fn service_cas(&self) -> &CaState {
        self.note(|reads| reads.tables.extend(CaRow::TABLE_BYTES));
        &self.service_cas
    }

    /// The leases of database users, and the Vault tokens that have leases or were extended.
    pub fn leases(&self) -> &Leases {
        self.note_tables(&[
            Table::Lease,
            Table::TokenExtension,
            Table::CountedToken,
            Table::LeaseToken,
        ]);
        &self.leases
    }

    /// The sites; `None` until the first one is named.
    pub fn sites(&self) -> Option<&Arc<Sites>> {
        self.table(Table::Sites).sites.as_ref()
    }

    /// All certificates of the cluster, by name and generation.
    pub fn certificates(&self) -> impl Iterator<Item = (&CertificateKey, &CertificateRecord)> {
        self.table(Table::Certificate).certificates.iter()
    }

    /// A certificate of the cluster by its key.
    pub fn certificate_by_key(&self, key: &CertificateKey) -> Option<&CertificateRecord> {
        self.table(Table::Certificate).certificates.get(key)
    }

    /// The newest certificate with this name.
    pub fn newest_certificate(&self, name: &str) -> Option<(&CertificateKey, &CertificateRecord)> {
        let key = |generation| CertificateKey { name: name.to_owned(), generation };
        self.table(Table::Certificate).certificates.range(key(0)..=key(u32::MAX)).next_back()
    }

    /// How far the journal reaches back; `None` until the cluster has one.
    pub fn retention(&self) -> Option<&Retention> {
        self.table(Table::Retention).retention.as_deref()
    }

    /// The time by which data is deleted; `None` until a leader has first set it.
    pub fn retention_time(&self) -> Option<&Arc<RetentionTime>> {
        self.table(Table::RetentionTime).retention_time.as_ref()
    }

    /// The settings that must agree between members; `None` until one is stored or a member's file is recorded.
    pub fn cluster_settings(&self) -> Option<&Arc<ClusterSettings>> {
        self.table(Table::ClusterSettings).cluster_settings.as_ref()
    }

    /// The retention time at which a period ends that began at this timestamp.
    pub fn end_of_period(&self, start: Timestamp, period: Duration) -> Timestamp {
        self.retention_time().map_or(start, |row| row.corrected(start)).after(period)
    }

    /// All rows, sorted by key. Copies the whole state, so use it only to compare states.
    pub fn rows(&self) -> Vec<Row> {
        self.note_tables(&Table::ROWS);
        let mut rows = Row::all_in(&self.plain);
        rows.extend(
            self.accounts.iter().map(|(name, one)| Row::Account(name.clone(), one.clone())),
        );
        for slot in self.slots.iter() {
            self.rows_of(slot, &mut rows);
        }
        let replies = self.stored_replies.iter();
        rows.extend(replies.map(|(key, one)| Row::StoredReply(key, one.clone())));
        let tokens = self.host_factory_tokens.iter();
        rows.extend(tokens.map(|(key, one)| Row::HostFactoryToken(*key, one.clone())));
        rows.extend(self.service_cas.rows().map(Row::ServiceCa));
        rows.extend(self.leases.rows());
        rows.extend(self.secret_ids.rows());
        rows.extend(self.access_requests.rows());
        rows.extend(self.login_revocations().map(|(key, stamp)| Row::LoginRevocation(key, stamp)));
        rows.sort_by_cached_key(Row::key);
        rows
    }

    fn rows_of(&self, slot: &Slot, rows: &mut Vec<Row>) {
        let id = &slot.id;
        rows.extend(slot.role.iter().map(|one| Row::Role(id.clone(), (**one).clone())));
        rows.extend(slot.resource.iter().map(|one| Row::Resource(id.clone(), (**one).clone())));
        rows.extend(slot.permissions.iter().map(|grant| {
            let (key, record) = self.permission_row(slot, grant);
            Row::Permission(key, record)
        }));
        rows.extend((slot.annotations.iter()).map(|(name, annotation)| {
            Row::Annotation(id.clone(), name.to_string(), annotation.clone())
        }));
        for (version, record) in self.secret(id).iter().flat_map(|secret| secret.versions.iter()) {
            rows.push(Row::SecretVersion(id.clone(), *version, record.clone()));
        }
        rows.extend(self.members(id).into_iter().map(|(key, one)| Row::Membership(key, one)));
        let credential = slot.role_data.iter().filter_map(|side| side.credential.clone());
        rows.extend(credential.map(|one| Row::Credential(id.clone(), one)));
        for (version, record) in slot.policy_data.iter().flat_map(|side| &side.versions) {
            rows.push(Row::PolicyVersion(id.clone(), *version, (**record).clone()));
        }
    }

    fn permission_row(&self, slot: &Slot, grant: &PermissionEntry) -> (PermissionKey, Permission) {
        let key = PermissionKey {
            resource: slot.id.clone(),
            role: self.slots[grant.role].id.clone(),
            privilege: grant.privilege.to_string(),
        };
        (key, Permission { policy: grant.policy.map(|policy| self.slots[policy].id.clone()) })
    }

    fn membership_record(&self, link: MembershipEntry) -> Membership {
        Membership {
            admin_option: link.admin_option,
            policy: link.policy.map(|policy| self.slots[policy].id.clone()),
        }
    }

    /// A resource by its handle.
    pub(crate) fn resource_row(&self, handle: Handle) -> Option<(&ResourceId, &Resource)> {
        let slot = &self.slots[handle];
        self.note_facet(Facet::Record, &slot.id);
        slot.resource.as_deref().map(|resource| (&slot.id, resource))
    }

    fn permission_entry(&self, key: &PermissionKey) -> Option<(&Slot, usize)> {
        let role = self.slots.find(&key.role)?;
        let slot = self.slots.slot(&key.resource)?;
        let at = slot
            .permissions
            .iter()
            .position(|grant| grant.role == role && *grant.privilege == *key.privilege)?;
        Some((slot, at))
    }

    fn ids(&self, handles: impl IntoIterator<Item = Handle>) -> Vec<ResourceId> {
        let mut ids: Vec<_> =
            handles.into_iter().map(|handle| self.slots[handle].id.clone()).collect();
        ids.sort_unstable();
        ids
    }
}

fn sorted<K: Ord, V>(rows: impl Iterator<Item = (K, V)>) -> Vec<(K, V)> {
    let mut rows: Vec<(K, V)> = rows.collect();
    rows.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    rows
}

fn annotation_position(annotations: &[(Box<str>, Annotation)], name: &str) -> Result<usize, usize> {
    annotations.binary_search_by(|(known, _)| (**known).cmp(name))
}
