//! The records that make up the state, as plain data. [`crate::rules`] and [`crate::rules::evolve`] hold
//! the logic. Types that derive `Serialize` are stored as they are declared, so their fields never change.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

use crate::model::cluster_ca::key::CertificateKey;
use crate::model::factor::{Factor, FactorId, Totp};
use crate::model::pki::rows::CaSecret;
pub use crate::types::digest::Digest;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};
pub use crate::types::sealed::Sealed;
use crate::types::time::{LogIndex, Timestamp};

/// A keyed digest of a secret value. Equal values of one resource have equal fingerprints; without
/// the root key it reveals nothing else.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 16]);

impl Fingerprint {
    /// Takes the place of the fingerprint when a value is destroyed.
    pub const DESTROYED: Self = Self(*b"value destroyed.");
    /// The fingerprint of a version without a value, which a KV write adds to remove a key.
    pub const REMOVED: Self = Self(*b"no value is set.");
    const JSON_MARK: &[u8] = b"is JSON:";

    /// The fingerprint of the same bytes when they are the JSON text of a value other than a string. As part of the
    /// fingerprint, the type follows the version into the trash, and `1` differs from `"1"`.
    #[must_use]
    pub fn for_json(mut self) -> Self {
        self.0[..Self::JSON_MARK.len()].copy_from_slice(Self::JSON_MARK);
        self
    }

    /// The fingerprint of the same value with another availability, which thus follows the version into the trash.
    #[must_use]
    pub(crate) fn with_availability(mut self, availability: Availability) -> Self {
        let mark = Self::mark_of(availability, self.mark().is_some_and(|(_, is_json)| is_json));
        self.0[..mark.len()].copy_from_slice(mark);
        self
    }

    /// This fingerprint with the type and the availability of another one.
    #[must_use]
    pub(crate) fn marked_like(mut self, other: Self) -> Self {
        if let Some((availability, is_json)) = other.mark() {
            let mark = Self::mark_of(availability, is_json);
            self.0[..mark.len()].copy_from_slice(mark);
        }
        self
    }

    /// Whether both belong to the same value, whatever its availability is or was.
    pub fn is_same_value(self, other: Self) -> bool {
        let plain = |one: Self| one.with_availability(Availability::Available);
        self == other || self.mark().or(other.mark()).is_some() && plain(self) == plain(other)
    }

    /// The availability and whether the value is JSON; `None` for a string that has never been deleted.
    fn mark(self) -> Option<(Availability, bool)> {
        [Availability::Available, Availability::ByVersion, Availability::Deleted]
            .into_iter()
            .flat_map(|availability| [(availability, false), (availability, true)])
            .find(|(availability, is_json)| {
                self.0.starts_with(Self::mark_of(*availability, *is_json))
            })
    }

    fn mark_of(availability: Availability, is_json: bool) -> &'static [u8] {
        match (availability, is_json) {
            (Availability::Available, false) => b"undelete",
            (Availability::Available, true) => Self::JSON_MARK,
            (Availability::ByVersion, false) => b"earlier:",
            (Availability::ByVersion, true) => b"old JSON",
            (Availability::Deleted, false) => b"deleted:",
            (Availability::Deleted, true) => b"del JSON",
        }
    }
}

/// How a stored value can be read. It follows from the versions of the KV path that contain the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Availability {
    /// By its version number, and as the current value if it is the newest.
    Available,
    /// Only by its version number: the current version of the path is deleted, but an earlier one is not.
    ByVersion,
    /// Not at all.
    Deleted,
}

/// A value that a command sets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewValue {
    /// The value, sealed for its variable.
    pub sealed: Sealed,
    /// The fingerprint of the plain value.
    pub fingerprint: Fingerprint,
}

/// One of the values that a rotation sets together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotatedValue {
    /// The current version when the rotation began.
    pub expected_version: Version,
    /// The new value, which must differ from the current one.
    pub value: NewValue,
    /// When the next rotation is due; `None` for a variable without a rotator.
    pub expires_at: Option<Timestamp>,
}

/// A rotation whose passwords the database has all rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectedRotation {
    /// A digest of everything that the attempt depended on. It is not repeated while that is unchanged.
    pub inputs: [u8; 32],
    /// The error, for operators.
    pub error: String,
}

/// Version number of a secret, counted from 1 and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version(pub u32);

impl Version {
    /// The version that this one overwrites: the one [`SECRET_VERSIONS_KEPT`] before it, if any.
    pub fn evicted(self) -> Option<Self> {
        let max_versions = u32::try_from(SECRET_VERSIONS_KEPT).unwrap_or(u32::MAX);
        self.0.checked_sub(max_versions).filter(|number| *number > 0).map(Self)
    }
}

/// Revision of an account: the log index of the last change to its roles, resources, memberships,
/// permissions or annotations (or the previous revision plus one, if that is greater).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Revision(pub u64);

/// How many versions of a secret are kept.
pub const SECRET_VERSIONS_KEPT: usize = 20;
/// How many versions of a policy's text are kept.
pub const POLICY_VERSIONS_KEPT: usize = 20;

/// A tenant: its own roles, resources and token-signing key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// When it was created.
    pub created_at: Timestamp,
    /// Changes with every change to the account's roles, resources or grants.
    pub revision: Revision,
    /// The key that signs its access tokens.
    pub signing_key: SigningKey,
}

/// An RSA-2048 token-signing key. The private key is stored sealed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKey {
    /// Hex SHA-256 of the DER `SubjectPublicKeyInfo`; the `kid` of tokens.
    pub id: String,
    /// DER `SubjectPublicKeyInfo`.
    pub public: Vec<u8>,
    /// Sealed PKCS#8 private key.
    pub private: Sealed,
}

/// A user, host, group or other role that can have permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Role {
    /// When it was created, or when this user or host was last restored by an undo or lost all its logins, such as by
    /// being disabled. It identifies the incarnation.
    pub created_at: Timestamp,
    /// The policy that declared it; `None` if it was created through the API.
    pub policy: Option<ResourceId>,
}

/// Something that can be accessed. Every role has a resource with the same id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resource {
    /// The role that has every privilege on it.
    pub owner: RoleId,
    /// When it was created.
    pub created_at: Timestamp,
    /// The policy that declared it; `None` if it was created through the API.
    pub policy: Option<ResourceId>,
}

/// Key of a membership: `role` is granted to `member`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MembershipKey {
    /// The granted role.
    pub role: RoleId,
    /// The role that it is granted to.
    pub member: RoleId,
    /// Whether the row exists because `member` owns `role`.
    pub ownership: bool,
}

/// The value of a membership row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// Whether the member may grant the role to others. Stored and shown, but not enforced.
    pub admin_option: bool,
    /// The policy that declared it.
    pub policy: Option<ResourceId>,
}

impl MembershipKey {
    /// Whether it grants a group or layer to another one.
    pub(crate) fn is_nesting(&self) -> bool {
        let is_group = |id: &RoleId| matches!(id.kind(), ResourceKind::Group | ResourceKind::Layer);
        !self.ownership && is_group(&self.role) && is_group(&self.member)
    }
}

/// Key of a permission: `role` has `privilege` on `resource`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PermissionKey {
    /// The resource.
    pub resource: ResourceId,
    /// The role that has the privilege.
    pub role: RoleId,
    /// The privilege; any text.
    pub privilege: String,
}

/// The value of a permission row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permission {
    /// The policy that declared it.
    pub policy: Option<ResourceId>,
}

/// One annotation of a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annotation {
    /// Its value.
    pub value: String,
    /// The policy that declared it.
    pub policy: Option<ResourceId>,
}

/// The credentials of a user or host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    /// The API key. Sealed rather than hashed, because a login returns it.
    pub api_key: Sealed,
    /// Its digest, for comparison in constant time without decryption.
    pub api_key_digest: Digest,
    /// When the key was created.
    pub rotated_at: Timestamp,
    /// PHC string of the password hash, where the user has a password.
    pub password_hash: Option<String>,
    /// Addresses from which the role may authenticate; empty means any.
    pub restricted_to: Vec<IpNet>,
    /// Whether an administrator has disabled the role. This is only one cause, so use [`Self::is_disabled`].
    pub disabled: bool,
    /// The second factors of a user who has enrolled one. If the list is empty, the user cannot log in until a reset.
    pub factors: Option<Box<[Factor]>>,
}

impl Credential {
    /// Whether a role is disabled, also by allowing no address at all, as LDAP Sync does. Logins and
    /// tokens without an address check of their own must check this too.
    pub fn is_disabled(&self) -> bool {
        self.disabled || allows_no_address(&self.restricted_to)
    }

    /// The second factors.
    pub fn factors(&self) -> &[Factor] {
        self.factors.as_deref().unwrap_or_default()
    }

    /// The user's authenticator app.
    pub fn totp(&self) -> Option<(FactorId, &Totp)> {
        self.factors().iter().find_map(|factor| Some((factor.id, factor.totp()?)))
    }
}

/// The value of `restricted_to` that disables a role, because no client has this address.
pub const NO_ADDRESS: &str = "0.0.0.0/32";

/// Whether this value of `restricted_to` disables a role.
pub fn allows_no_address(ranges: &[IpNet]) -> bool {
    let is_nowhere = |range: &IpNet| {
        range.addr().is_unspecified() && range.prefix_len() == range.max_prefix_len()
    };
    !ranges.is_empty() && ranges.iter().all(is_nowhere)
}

/// Key of the latest revocation of logins through an authenticator.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LoginKey {
    /// The role whose logins were revoked, or the webservice itself for those of all roles.
    pub subject: ResourceId,
    /// The webservice of the authenticator.
    pub webservice: ResourceId,
}

/// A new API key, sealed for storage and hashed for comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewApiKey {
    /// The sealed key.
    pub sealed: Sealed,
    /// SHA-256 of the key.
    pub digest: Digest,
}

/// A host factory token. Whoever presents it may enrol hosts for the factory until it expires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostFactoryToken {
    /// The factory whose hosts it enrols.
    pub factory: ResourceId,
    /// The token. Sealed rather than hashed, because the API lists it again.
    pub sealed: Sealed,
    /// Addresses from which it may be used; empty means any.
    pub cidr: Vec<IpNet>,
    /// When it expires.
    pub expires_at: Timestamp,
    /// How often it may still be used; `None` for no limit. A used-up token is kept until it
    /// expires, so that a retried request gets the same reply.
    pub uses_left: Option<u32>,
}

impl HostFactoryToken {
    /// Whether the token has been used as often as it may be.
    pub fn is_used_up(&self) -> bool {
        self.uses_left == Some(0)
    }

    /// Whether a client at this address may use the token at this time. Does not check the number
    /// of uses.
    pub fn is_valid_for(&self, at: Timestamp, client: Option<IpAddr>) -> bool {
        let from_there =
            || client.is_some_and(|client| self.cidr.iter().any(|range| range.contains(&client)));
        at < self.expires_at && (self.cidr.is_empty() || from_there())
    }
}

/// Settings of an authenticator's webservice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuthenticatorConfig {
    /// Whether the authenticator is enabled.
    pub enabled: bool,
}

/// Identifies an issuer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IssuerKey {
    /// Its account.
    pub account: AccountName,
    /// Its name there.
    pub issuer: String,
}

/// An issuer of dynamic secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issuer {
    /// The type of issuer; only `aws` is supported.
    pub kind: String,
    /// Longest lifetime of an issued secret, in seconds.
    pub max_ttl: u32,
    /// Its credentials as sealed JSON.
    pub data: Sealed,
    /// When it was created.
    pub created_at: Timestamp,
    /// When it was last changed.
    pub modified_at: Timestamp,
}

/// Where a sealed value is stored in the state, and what identifies the value, so that a newer one
/// is not overwritten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SealedLocation {
    /// The private signing key of an account, by the key's id.
    SigningKey(AccountName, String),
    /// The API key of a role, by its digest.
    ApiKey(RoleId, Digest),
    /// A version of a secret, by its fingerprint.
    Secret(ResourceId, Version, Fingerprint),
    /// A host factory token, by its digest.
    HostFactoryToken(Digest),
    /// The credentials of an issuer, by their previous ciphertext.
    Issuer(IssuerKey, Sealed),
    /// The private key of a cluster certificate, by its previous ciphertext.
    Certificate(CertificateKey, Sealed),
    /// A key or setting of a service CA, by its previous ciphertext.
    ServiceCa(CaSecret, Sealed),
    /// The seed of a user's authenticator app, by the ID of that factor.
    TotpSeed(RoleId, FactorId),
    /// The URL and the signing key of a group's webhook, by their previous ciphertext.
    Webhook(RoleId, Sealed),
}

/// A value that has been sealed again with another data key. The plaintext is the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResealedValue {
    /// Where it is stored.
    pub location: SealedLocation,
    /// The new ciphertext.
    pub sealed: Sealed,
}

/// Metadata of one version of a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretVersion {
    /// Shows whether a new value differs from this one.
    pub fingerprint: Fingerprint,
    /// When the value is due for rotation.
    pub expires_at: Option<Timestamp>,
    /// When it was set.
    pub created_at: Timestamp,
}

impl SecretVersion {
    /// Whether only the version number remains.
    pub fn is_destroyed(&self) -> bool {
        self.fingerprint == Fingerprint::DESTROYED
    }

    /// Whether this version records that a KV write removed the key.
    pub fn is_removed(&self) -> bool {
        self.fingerprint == Fingerprint::REMOVED
    }

    /// Whether a value is stored for this version, even if it cannot be read.
    pub fn is_stored(&self) -> bool {
        !self.is_destroyed() && !self.is_removed()
    }

    /// How the value can be read, if one is stored.
    pub fn availability(&self) -> Availability {
        self.fingerprint.mark().map_or(Availability::Available, |(availability, _)| availability)
    }

    /// Whether a request that names this version gets a value.
    pub fn is_readable(&self) -> bool {
        self.is_stored() && self.availability() != Availability::Deleted
    }

    /// Whether this version gives its variable a current value while it is the newest.
    pub fn has_value(&self) -> bool {
        self.is_stored() && self.availability() == Availability::Available
    }

    /// See [`Fingerprint::for_json`].
    pub fn is_json(&self) -> bool {
        self.fingerprint.mark().is_some_and(|(_, is_json)| is_json)
    }
}

/// The stored versions of one secret, without their values.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Secret {
    /// By version number; never empty once the secret has been set.
    pub versions: SecretVersions,
}

/// Versions by number, ascending. Most secrets have only one, so a slice needs a tenth of the memory
/// of a tree. It is shared, so that a write does not copy the versions of neighboring secrets.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SecretVersions(Arc<[(Version, SecretVersion)]>);

impl SecretVersions {
    /// The version of that number.
    pub fn get(&self, version: &Version) -> Option<&SecretVersion> {
        self.position(*version).ok().map(|at| &self.0[at].1)
    }

    /// Whether there is a version of that number.
    pub fn contains_key(&self, version: &Version) -> bool {
        self.position(*version).is_ok()
    }

    /// The current version.
    pub fn last_key_value(&self) -> Option<(&Version, &SecretVersion)> {
        self.0.last().map(|(version, record)| (version, record))
    }

    /// All versions, ascending.
    pub fn iter(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&Version, &SecretVersion)> + ExactSizeIterator {
        self.0.iter().map(|(version, record)| (version, record))
    }

    /// All version numbers, ascending.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &Version> + ExactSizeIterator {
        self.0.iter().map(|(version, _)| version)
    }

    /// All records, by ascending version number.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &SecretVersion> + ExactSizeIterator {
        self.0.iter().map(|(_, record)| record)
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Inserts or overwrites, and drops the version that this one evicts.
    pub(crate) fn insert(&mut self, version: Version, record: SecretVersion) {
        if self.is_empty() {
            self.0 = Arc::new([(version, record)]);
            return;
        }
        let is_kept = |number: Version| number != version && Some(number) != version.evicted();
        let mut all = Vec::with_capacity(self.0.len() + 1);
        all.extend(self.0.iter().filter(|(number, _)| is_kept(*number)).cloned());
        all.insert(all.partition_point(|(number, _)| *number < version), (version, record));
        self.0 = all.into();
    }

    /// Removes, if it is there.
    pub(crate) fn remove(&mut self, version: Version) {
        if self.contains_key(&version) {
            self.0 = self.0.iter().filter(|(number, _)| *number != version).cloned().collect();
        }
    }

    fn position(&self, version: Version) -> Result<usize, usize> {
        self.0.binary_search_by_key(&version, |(number, _)| *number)
    }
}

/// One loaded text of a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyVersion {
    /// Who loaded it.
    pub role: RoleId,
    /// When the load was requested.
    pub created_at: Timestamp,
    /// When the load was committed; the same clock reading as `created_at`.
    pub finished_at: Timestamp,
    /// Where the request came from.
    pub client_ip: String,
    /// The text as it was sent.
    pub policy_text: String,
    /// Hex SHA-256 of the text.
    pub policy_sha256: String,
}

/// The data keys, encrypted with the root key; see `seal` in `conclave-storage`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKeyring {
    /// Generation of the newest data key.
    pub generation: u32,
    /// The encrypted keyring.
    pub wrapped: Sealed,
}

/// The Raft role of a cluster member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberRole {
    /// Votes, and may become leader.
    Voter,
    /// Replicates the log and serves reads, but never votes.
    Follower,
}

/// Id of the first node of a cluster. Later nodes get the index of their log entry as id, so none
/// can get this one.
pub const FIRST_NODE_ID: u64 = 1;

/// A node of the cluster. Its id is the index of the log entry that added it; that of the first
/// node is [`FIRST_NODE_ID`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterMember {
    /// Its name, unique among current members.
    pub name: String,
    /// Voter or follower.
    pub role: MemberRole,
    /// The node's Ed25519 public key.
    pub node_key: [u8; 32],
    /// Host and UDP port for traffic between nodes.
    pub peer_address: String,
    /// URL of its API.
    pub api_url: String,
}

/// Allows one node to join the cluster once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The name that the node must have.
    pub name: String,
    /// The role that it will have.
    pub role: MemberRole,
    /// When it expires.
    pub expires_at: Timestamp,
    /// Addresses from which the node may join; empty means any.
    #[serde(with = "crate::types::codec::ranges")]
    pub cidr: Vec<IpNet>,
}

/// The reply to a request, stored for a while so that a retry gets the same one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredReply {
    /// The log index of the command.
    pub index: LogIndex,
    /// The encoded reply (see [`crate::model::outcome::codec`]).
    pub reply: Vec<u8>,
}

/// Identifies a request across retries: 16 random bytes, or a digest of the client's idempotency
/// key.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Zeroize, Serialize, Deserialize,
)]
pub struct RequestId(pub [u8; 16]);
