//! The commands that the log replicates.
//!
//! `decide` is a pure function, so a command carries everything else that it needs: the actor, the
//! time, random bytes and ciphertext. The binary format is in [`codec`], the logic in
//! [`crate::rules`].

pub mod codec;
mod v1;

use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::model::access_request::AccessCommand;
use crate::model::audit::{AuditCheckpoint, AuditTexts};
use crate::model::cluster::ClusterCommand;
use crate::model::cluster_ca::{Certificate, CertificateKey, RenewalStatus};
use crate::model::event::Event;
use crate::model::journal::JournalCommand;
use crate::model::keys::KeyCommand;
use crate::model::kv::{FolderWrite, KvCommand};
use crate::model::lease::LeaseCommand;
use crate::model::pki::command::CaCommand;
use crate::model::records::{
    ClusterMember, Digest, Fingerprint, JoinToken, NewApiKey, RejectedRotation, RequestId,
    ResealedValue, Revision, RotatedValue, Sealed, SigningKey, Version, WrappedKeyring,
};
use crate::model::retention_time::RetentionTimeCommand;
use crate::model::secret_id::{NewSecretIds, SecretIdKey};
use crate::model::site::SiteCommand;
use crate::model::stage::StageCommand;
use crate::model::subject::Subject;
use crate::model::user::UserCommand;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::time::Timestamp;

/// Who sent the command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actor {
    /// A role, proven by an access token or by its credentials.
    Role(RoleId),
    /// A node of the cluster acting for itself or for the operator on its machine.
    Node,
}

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

/// How a policy text is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadMode {
    /// POST: adds, never changes or removes.
    Append,
    /// PATCH: adds and changes, removes only what `!delete`, `!deny` and `!revoke` name.
    Update,
    /// PUT: removes what this policy declared before and no longer declares.
    Replace,
}

/// How the caller of a credential change proved who it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proof {
    /// HTTP Basic authentication with the role's own credentials. The digest is that of the API key
    /// at the time of the check; the command is rejected if the key has changed since.
    Credentials(Digest),
    /// An access token; the caller needs `update` on the target.
    Token,
}

/// A privilege that a command's actor must hold on a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequiredPrivilege {
    /// The privilege.
    pub privilege: String,
    /// The resource.
    pub resource: ResourceId,
}

/// A replicated command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Installs the first keyring of the cluster, or the next generation after a rotation.
    InstallKeyring {
        /// The keyring, encrypted with the root key.
        keyring: WrappedKeyring,
    },
    /// Creates an account with its signing key, its `admin` user and its root policy.
    CreateAccount {
        /// Its name.
        account: AccountName,
        /// Signs its tokens.
        signing_key: SigningKey,
        /// First API key of `user:admin`.
        admin_key: NewApiKey,
    },
    /// Loads a policy according to a plan made by the HTTP API.
    LoadPolicy {
        /// The policy to load into.
        policy: ResourceId,
        /// How to apply it.
        mode: LoadMode,
        /// The text as sent.
        text: String,
        /// Hex SHA-256 of the text.
        text_sha256: String,
        /// The planned changes, in order, without [`Event::PolicyLoaded`], which `decide` adds.
        changes: Vec<Event>,
        /// The account's revision that the plan was made from.
        based_on: Revision,
    },
    /// Adds a version to a secret, unless the value is unchanged.
    SetSecret {
        /// The variable or public key.
        resource: ResourceId,
        /// Its new value, sealed for this resource.
        value: Sealed,
        /// Fingerprint of the plain value.
        fingerprint: Fingerprint,
    },
    /// Makes every version of a secret due for rotation.
    ExpireSecret {
        /// The variable.
        resource: ResourceId,
    },
    /// Replaces an API key.
    RotateApiKey {
        /// The role.
        role: RoleId,
        /// The new key.
        key: NewApiKey,
        /// How the actor was authenticated.
        proof: Proof,
    },
    /// Replaces a user's password.
    ChangePassword {
        /// The user.
        role: RoleId,
        /// PHC string of the new password's hash.
        password_hash: String,
        /// How the actor was authenticated.
        proof: Proof,
    },
    /// Adds a member to a role outside any policy.
    AddMember {
        /// The role.
        role: RoleId,
        /// The new member.
        member: RoleId,
    },
    /// Removes a member from a role.
    RemoveMember {
        /// The role.
        role: RoleId,
        /// The member to remove.
        member: RoleId,
    },
    /// Issues a join token for one node.
    IssueJoinToken {
        /// SHA-256 of the token.
        digest: Digest,
        /// Which node may use the token, and until when.
        token: JoinToken,
    },
    /// Consumes a join token and adds a cluster member. Its node id is the index of this log entry.
    AdmitMember {
        /// SHA-256 of the token; `None` for the first member, which `cluster init` adds.
        token: Option<Digest>,
        /// The member.
        member: ClusterMember,
    },
    /// Removes a cluster member.
    RemoveMemberNode {
        /// Its node id.
        node: u64,
    },
    /// Deletes an account with everything in it, and what its roles own in other accounts.
    DeleteAccount {
        /// Its name.
        account: AccountName,
    },
    /// Creates host factory tokens. The actor needs `execute` on the factory.
    CreateHostFactoryTokens {
        /// The factory.
        factory: ResourceId,
        /// The tokens, sealed, with their digests.
        tokens: Vec<NewApiKey>,
        /// Addresses from which they may be used; empty means any.
        cidr: Vec<IpNet>,
        /// When they expire.
        expires_at: Timestamp,
        /// How often each may be used; `None` for no limit.
        uses: Option<u32>,
    },
    /// Revokes a host factory token. The actor needs `update` on its factory.
    RevokeHostFactoryToken {
        /// SHA-256 of the token.
        digest: Digest,
    },
    /// Creates a host for the bearer of a host factory token, or gives an existing host of the
    /// factory a new API key. The actor is the factory.
    EnrolHost {
        /// SHA-256 of the token presented.
        token: Digest,
        /// The host.
        host: RoleId,
        /// Its new key.
        key: NewApiKey,
        /// Names and values, used only for a new host.
        annotations: Vec<(String, String)>,
    },
    /// Deletes expired host factory tokens.
    SweepHostFactoryTokens,
    /// Enables or disables an authenticator. The actor needs `update` on its webservice.
    ToggleAuthenticator {
        /// The webservice.
        webservice: ResourceId,
        /// The new setting.
        enabled: bool,
    },
    /// Applies changes that the HTTP API planned outside a policy load.
    ChangeAccount {
        /// The account.
        account: AccountName,
        /// The privileges that the actor must have; at least one if it is a role.
        required_privileges: Vec<RequiredPrivilege>,
        /// The changes, in order, as planned at `based_on`.
        changes: Vec<Event>,
        /// The account's revision that the plan was made from.
        based_on: Revision,
    },
    /// Adds the secret version that a rotation has set in the target system. Rejected if the secret
    /// has changed since.
    RotateSecret {
        /// The variable.
        resource: ResourceId,
        /// The current version when the rotation began.
        expected_version: Version,
        /// Its new value, sealed for this resource.
        value: Sealed,
        /// Fingerprint of the plain value.
        fingerprint: Fingerprint,
        /// When the next rotation is due.
        expires_at: Timestamp,
    },
    /// Appends records of one node to the audit chain, skipping those it already has. Replaced by
    /// [`Command::ChainAudit`]; proposed only while older members may not know that command.
    AppendAudit {
        /// The node that wrote them.
        node: u64,
        /// Number of the first in that node's spool.
        first: u64,
        /// How many records directly before the first one the node has lost.
        lost: u64,
        /// Their texts, in order.
        records: Vec<String>,
    },
    /// Appends a checkpoint to the audit chain.
    CheckpointAudit {
        /// The signed checkpoint.
        checkpoint: AuditCheckpoint,
    },
    /// Deletes the oldest records of the audit chain.
    TrimAudit {
        /// Number of the oldest record to keep.
        first: u64,
        /// Hash of the record before it, needed to verify the rest.
        base: Digest,
    },
    /// Installs certificates, each the next generation of its name, issuers first.
    InstallCertificates {
        /// The certificates.
        certificates: Vec<(CertificateKey, Certificate)>,
    },
    /// Updates the renewal status of a certificate.
    MarkCertificate {
        /// Its newest generation.
        key: CertificateKey,
        /// The new status.
        status: RenewalStatus,
    },
    /// Removes an unused root or intermediate, an imported certificate or a signing request.
    RetireCertificate {
        /// The certificate.
        key: CertificateKey,
    },
    /// Replaces values that were sealed with an older data key by the same values sealed with the
    /// newest. Skips values that have changed since.
    Reseal {
        /// At most [`crate::rules::RESEAL_VALUES_MAX`] values.
        values: Vec<ResealedValue>,
    },
    /// Appends records of one node to the audit chain. A batch that does not start right after the
    /// node's last record in the chain changes nothing; the outcome contains the last known
    /// sequence.
    ChainAudit {
        /// The node that wrote them.
        node: u64,
        /// Number of the first in that node's spool.
        first: u64,
        /// How many records directly before the first one the node has lost.
        lost: u64,
        /// Their texts, in order.
        texts: AuditTexts,
    },
    /// Reinitializes the cluster with a single node: removes all other members, all join tokens and
    /// the certificates of followers. Used after a restore from a backup or the loss of the
    /// majority; the cluster gets a new id.
    RefoundCluster {
        /// The node's id.
        node: u64,
        /// The node, which must be a voter.
        member: ClusterMember,
    },
    /// Raises the cluster's feature level, once all members support it.
    RaiseLevel {
        /// The new level; see [`crate::model::feature_level`].
        level: u32,
    },
    /// Deletes the oldest entries of the event history.
    ForgetHistory {
        /// Index of the oldest entry to keep.
        before: u64,
    },
    /// Another command, with what the credential of its actor says. See [`Command::with_claims`].
    AsMember {
        /// The incarnation of the actor that the credential was issued to.
        incarnation: Option<Timestamp>,
        /// The groups that an identity provider has assigned, whose permissions also apply.
        groups: Vec<RoleId>,
        /// The command; never another `AsMember`.
        command: Box<Command>,
    },
    /// Another command with its audit records: both are committed, or neither is. For jobs of the
    /// leader, which could die between the two.
    WithAudit {
        /// The node that runs the job.
        node: u64,
        /// The texts of the records, each item within the limits of one batch.
        records: Vec<AuditTexts>,
        /// The command; neither `AsMember` nor `WithAudit`.
        command: Box<Command>,
    },
    /// Changes a certificate authority for services, or issues with it.
    ServiceCa(CaCommand),
    /// Rotates the root key or token-signing keys.
    Keys(KeyCommand),
    /// Adds a version with the number that it has on another server.
    ImportSecret {
        /// The variable.
        resource: ResourceId,
        /// Must be greater than the current version.
        version: Version,
        /// The value, sealed for this resource.
        value: Sealed,
        /// Fingerprint of the plain value.
        fingerprint: Fingerprint,
    },
    /// Undoes a change, destroys values, or maintains the trash.
    Journal(JournalCommand),
    /// Changes the keys or the metadata of a KV path.
    Kv(KvCommand),
    /// Changes leases.
    Lease {
        /// The median of the members' clocks, so that one wrong clock neither ends nor prolongs a lease.
        now: Timestamp,
        /// The change.
        command: LeaseCommand,
    },
    /// As [`Command::RotateSecret`], for several variables: all of them are set, or none.
    RotateSecrets(BTreeMap<ResourceId, RotatedValue>),
    /// Changes the sites.
    Sites(SiteCommand),
    /// As [`Command::IssueJoinToken`], for a voter of a cluster with sites.
    IssueSiteJoinToken {
        /// The digest of the token.
        digest: Digest,
        /// What it allows.
        token: JoinToken,
        /// The voter's site.
        site: String,
    },
    /// Moves the retention time.
    RetentionTime(RetentionTimeCommand),
    /// Changes the cluster's settings, or a member's addresses.
    Cluster(ClusterCommand),
    /// Adds, changes and deletes secrets below a folder.
    WriteFolder(FolderWrite),
    /// Registers secret IDs for a host: all of them, or none.
    AddSecretIds(NewSecretIds),
    /// Revokes a secret ID, and the tokens that were obtained with it.
    RevokeSecretId(SecretIdKey),
    /// Records that the database has rejected all new passwords for a variable.
    RecordRejectedRotation(ResourceId, RejectedRotation),
    /// Invites, disables or enables a user.
    User(UserCommand),
    /// Requests, approves or ends temporary access.
    Access(AccessCommand),
    /// A step of a large change; see [`crate::stage`].
    Stage(StageCommand),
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

    /// Whether this is a load, deletion or undo, whose work has no bound.
    pub fn can_be_staged(&self) -> bool {
        matches!(
            self,
            Self::LoadPolicy { .. }
                | Self::ChangeAccount { .. }
                | Self::DeleteAccount { .. }
                | Self::Journal(JournalCommand::Undo(_))
        )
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

    /// Whether the command is refused while the other site may be accepting writes. The audit trail continues, and
    /// so does what is needed to repair the cluster.
    pub fn needs_site_lease(&self) -> bool {
        !matches!(
            self.unwrapped().1,
            Command::AppendAudit { .. }
                | Command::ChainAudit { .. }
                | Command::CheckpointAudit { .. }
                | Command::Sites(_)
                | Command::Cluster(_)
                | Command::RefoundCluster { .. }
                | Command::IssueJoinToken { .. }
                | Command::IssueSiteJoinToken { .. }
                | Command::AdmitMember { .. }
                | Command::RemoveMemberNode { .. }
                | Command::InstallCertificates { .. }
                | Command::MarkCertificate { .. }
        )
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
