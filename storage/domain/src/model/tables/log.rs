//! All commands and events. A declaration has the form `NUMBER: Name { fields } => { properties }`. Where the properties
//! depend on a nested enum, a `match` names each of its variants, so that a new one does not compile without them.
//!
//! The number and the fields are the binary format, and never change after a release. `as` names the format of a field
//! (see `declare/wire.rs`), and `or` the number that a variant has if its `Extension` is present.
//!
//! | Property of a command | Meaning |
//! |---|---|
//! | `level` | The [feature level](crate::model::feature_level) from which it may be proposed |
//! | `journal` | Its [`Origin`], if it can change the policy |
//! | `ends_logins` | Whether it can end logins, so that the states before and after it must be compared |
//! | `stores_reply` | Whether its reply is stored for retries |
//! | `site_lease` | Whether it is refused while the other site may be accepting writes. Audit records and repairs are not. |
//! | `staging` | Whether it can be [staged](crate::stage) |
//! | `reauthentication` | See [`Reauthentication`] |
//!
//! | Property of an event | Meaning |
//! |---|---|
//! | `name` | Its type in the history and in the event stream |
//! | `history` | Whether these contain it |
//! | `revokes` | A condition, or see [`Revokes`] |
//! | `scope` | See [`Scope`] |
//! | `shows` | Its fields in the history, which must not reveal a secret or a policy's text |

use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::model::access_request::{AccessCommand, AccessEvent, AccessRequest, Cause, Terms};
use crate::model::arguments::{Actor, LoadMode, Proof, RequiredPrivilege};
use crate::model::audit::{AuditCheckpoint, AuditTexts};
use crate::model::cluster::{ClusterCommand, ClusterEvent};
use crate::model::cluster_ca::{BALANCER_PREFIX, Certificate, CertificateKey, RenewalStatus};
use crate::model::declare::log::{
    Reauthentication, Revokes, Scope, command_properties, event_properties, property, variants,
};
use crate::model::declare::show::{Show as _, Shown};
use crate::model::declare::wire::{Extension, Nestable, Nested, Redacted, Texts, wire_enum};
use crate::model::edge::{Edge, EdgeCommand, EdgePhase};
use crate::model::factor::FactorEvent;
use crate::model::feature_level::{IDENTITIES, of_permit_on};
use crate::model::identity::{Binding, IdentityCommand};
use crate::model::journal::{JournalCommand, JournalEvent, Origin};
use crate::model::keys::{KeyCommand, KeyEvent};
use crate::model::kv::{Descriptions, FolderWrite, KvCommand, KvEvent};
use crate::model::lease::{LeaseCommand, LeaseEvent};
use crate::model::pki::acme::command::{AcmeCommand, AcmeEvent, Nonce};
use crate::model::pki::certificate_command::{CertificateCommand, CertificateEvent};
use crate::model::pki::command::{CaCommand, CaEvent};
use crate::model::precondition::Precondition;
use crate::model::records::{
    Annotation, Availability, ClusterMember, Digest, Fingerprint, IssuerKey, JoinToken,
    MembershipKey, NewApiKey, PermissionKey, RejectedRotation, ResealedValue, RotatedValue, Sealed,
    SigningKey, Version, WrappedKeyring,
};
use crate::model::retention_time::{Cause as TimeCause, RetentionTimeCommand};
use crate::model::secret_id::{NewSecretIds, SecretIdKey};
use crate::model::site::{SiteCommand, SiteEvent};
use crate::model::stage::StageCommand;
use crate::model::user::{UserAction, UserCommand};
use crate::model::webhook::WebhookCommand;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::time::Timestamp;

variants! {
    /// A replicated command.
    enum Command with command_properties(actor) {
        /// Installs the first keyring of the cluster, or the next generation after a rotation.
        0: InstallKeyring {
            /// The keyring, encrypted with the root key.
            keyring: WrappedKeyring,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Creates an account with its signing key, its `admin` user and its root policy.
        1: CreateAccount {
            /// Its name.
            account: AccountName,
            /// Signs its tokens.
            signing_key: SigningKey,
            /// First API key of `user:admin`.
            admin_key: NewApiKey,
        } => {
            level: 0, journal: Some(System), ends_logins: true, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Loads a policy according to a plan made by the HTTP API.
        2 or 55: LoadPolicy {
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
            /// What the plan depends on.
            based_on: Precondition as Extension,
        } => {
            level: level_of_plan(changes).max(based_on.level()),
            journal: Some(Load(policy.clone())), ends_logins: true, stores_reply: true,
            site_lease: true, staging: true, reauthentication: ForPlan,
        },
        /// Adds a version to a secret, unless the value is unchanged.
        3: SetSecret {
            /// The variable or public key.
            resource: ResourceId,
            /// Its new value, sealed for this resource.
            value: Sealed,
            /// Fingerprint of the plain value.
            fingerprint: Fingerprint,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: ForRecord(resource),
        },
        /// Makes every version of a secret due for rotation.
        4: ExpireSecret {
            /// The variable.
            resource: ResourceId,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Never,
        },
        /// Replaces an API key.
        5: RotateApiKey {
            /// The role.
            role: RoleId,
            /// The new key.
            key: NewApiKey,
            /// How the actor was authenticated.
            proof: Proof,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Replaces a user's password.
        6: ChangePassword {
            /// The user.
            role: RoleId,
            /// PHC string of the new password's hash.
            password_hash: String,
            /// How the actor was authenticated.
            proof: Proof,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Adds a member to a role outside any policy.
        7: AddMember {
            /// The role.
            role: RoleId,
            /// The new member.
            member: RoleId,
        } => {
            level: 0, journal: Some(Api), ends_logins: true, stores_reply: true,
            site_lease: true, staging: false, reauthentication: ForGrant(role, member),
        },
        /// Removes a member from a role.
        8: RemoveMember {
            /// The role.
            role: RoleId,
            /// The member to remove.
            member: RoleId,
        } => {
            level: 0, journal: Some(Api), ends_logins: true, stores_reply: true,
            site_lease: true, staging: false, reauthentication: ForLeaving(role),
        },
        /// Issues a join token for one node.
        9 or 30: IssueJoinToken {
            /// SHA-256 of the token.
            digest: Digest,
            /// Which node may use the token, and until when.
            token: JoinToken as Extension,
        } => {
            level: match actor {
                Actor::Role(_) | Actor::Node if !token.cidr.is_empty() => JOIN_TOKEN_CIDRS,
                Actor::Role(_) => SEED_SERVICE_JOIN_TOKENS,
                Actor::Node => 0,
            },
            journal: None, ends_logins: false, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Consumes a join token and adds a cluster member. Its node id is the index of this log entry.
        10: AdmitMember {
            /// SHA-256 of the token; `None` for the first member, which `cluster init` adds.
            token: Option<Digest>,
            /// The member.
            member: ClusterMember,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Removes a cluster member.
        11: RemoveMemberNode {
            /// Its node id.
            node: u64,
        } => {
            level: 0, journal: None, ends_logins: true, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Deletes an account with everything in it, and what its roles own in other accounts.
        12: DeleteAccount {
            /// Its name.
            account: AccountName,
        } => {
            level: 0, journal: Some(System), ends_logins: true, stores_reply: true,
            site_lease: true, staging: true, reauthentication: Always,
        },
        /// Creates host factory tokens. The actor needs `execute` on the factory.
        13 or 31: CreateHostFactoryTokens {
            /// The factory.
            factory: ResourceId,
            /// The tokens, sealed, with their digests.
            tokens: Vec<NewApiKey>,
            /// Addresses from which they may be used; empty means any.
            cidr: Vec<IpNet> as Texts,
            /// When they expire.
            expires_at: Timestamp,
            /// How often each may be used; `None` for no limit.
            uses: Option<u32> as Extension,
        } => {
            level: if uses.is_some() { LIMITED_USE_TOKENS } else { 0 },
            journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Revokes a host factory token. The actor needs `update` on its factory.
        14: RevokeHostFactoryToken {
            /// SHA-256 of the token.
            digest: Digest,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Creates a host for the bearer of a host factory token, or gives an existing host of the
        /// factory a new API key. The actor is the factory.
        15: EnrolHost {
            /// SHA-256 of the token presented.
            token: Digest,
            /// The host.
            host: RoleId,
            /// Its new key.
            key: NewApiKey,
            /// Names and values, used only for a new host.
            annotations: Vec<(String, String)>,
        } => {
            level: 0, journal: Some(Api), ends_logins: true, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Deletes expired host factory tokens.
        16: SweepHostFactoryTokens => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Enables or disables an authenticator. The actor needs `update` on its webservice.
        17: ToggleAuthenticator {
            /// The webservice.
            webservice: ResourceId,
            /// The new setting.
            enabled: bool,
        } => {
            level: 0, journal: None, ends_logins: true, stores_reply: true,
            // Disabling is the way out when a broken provider prevents reauthentication.
            site_lease: true, staging: false, reauthentication: if *enabled { Always } else { Never },
        },
        /// Applies changes that the HTTP API planned outside a policy load.
        18 or 56: ChangeAccount {
            /// The account.
            account: AccountName,
            /// The privileges that the actor must have; at least one if it is a role.
            required_privileges: Vec<RequiredPrivilege>,
            /// The changes, in order.
            changes: Vec<Event>,
            /// What the plan depends on.
            based_on: Precondition as Extension,
        } => {
            level: level_of_plan(changes).max(based_on.level()), journal: Some(Api), ends_logins: true, stores_reply: true,
            site_lease: true, staging: true, reauthentication: Always,
        },
        /// Adds the secret version that a rotation has set in the target system. Rejected if the secret
        /// has changed since.
        19: RotateSecret {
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
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Appends records of one node to the audit chain, skipping those it already has. Replaced by
        /// [`Command::ChainAudit`]; proposed only while older members may not know that command.
        20: AppendAudit {
            /// The node that wrote them.
            node: u64,
            /// Number of the first in that node's spool.
            first: u64,
            /// How many records directly before the first one the node has lost.
            lost: u64,
            /// Their texts, in order.
            records: Vec<String>,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: false,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Appends a checkpoint to the audit chain.
        21: CheckpointAudit {
            /// The signed checkpoint.
            checkpoint: AuditCheckpoint,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Deletes the oldest records of the audit chain.
        22: TrimAudit {
            /// Number of the oldest record to keep.
            first: u64,
            /// Hash of the record before it, needed to verify the rest.
            base: Digest,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Installs certificates, each the next generation of its name, issuers first.
        23: InstallCertificates {
            /// The certificates.
            certificates: Vec<(CertificateKey, Certificate)>,
        } => {
            level: if has_balancer(certificates) { BALANCER_CERTIFICATES } else { 0 },
            journal: None, ends_logins: false, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Updates the renewal status of a certificate.
        24: MarkCertificate {
            /// Its newest generation.
            key: CertificateKey,
            /// The new status.
            status: RenewalStatus,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Removes an unused root or intermediate, an imported certificate or a signing request.
        25: RetireCertificate {
            /// The certificate.
            key: CertificateKey,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Replaces values that were sealed with an older data key by the same values sealed with the
        /// newest. Skips values that have changed since.
        26: Reseal {
            /// At most [`crate::rules::RESEAL_VALUES_MAX`] values.
            values: Vec<ResealedValue>,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Appends records of one node to the audit chain. A batch that does not start right after the
        /// node's last record in the chain changes nothing; the outcome contains the last known
        /// sequence.
        27: ChainAudit {
            /// The node that wrote them.
            node: u64,
            /// Number of the first in that node's spool.
            first: u64,
            /// How many records directly before the first one the node has lost.
            lost: u64,
            /// Their texts, in order.
            texts: AuditTexts,
        } => {
            level: COMPRESSED_AUDIT, journal: None, ends_logins: false, stores_reply: false,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Reinitializes the cluster with a single node: removes all other members, all join tokens and
        /// the certificates of followers. Used after a restore from a backup or the loss of the
        /// majority; the cluster gets a new id.
        28: RefoundCluster {
            /// The node's id.
            node: u64,
            /// The node, which must be a voter.
            member: ClusterMember,
        } => {
            level: 0, journal: None, ends_logins: false, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Raises the cluster's feature level, once all members support it.
        29: RaiseLevel {
            /// The new level; see [`crate::model::feature_level`].
            level: u32,
        } => {
            level: 0, journal: (*level >= IDENTITIES).then_some(System), ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Deletes the oldest entries of the event history.
        32: ForgetHistory {
            /// Index of the oldest entry to keep.
            before: u64,
        } => {
            level: HISTORY_RETENTION, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Another command, with what the credential of its actor says. See [`Command::with_claims`].
        33 or 46: AsMember {
            /// The incarnation of the actor that the credential was issued to.
            incarnation: Option<Timestamp> as Extension,
            /// The groups that an identity provider has assigned, whose permissions also apply.
            groups: Vec<RoleId>,
            /// The command; never another `AsMember`.
            command: Box<Command> as Nested,
        } => {
            level: if incarnation.is_some() { REVOCATION } else { TOKEN_GROUPS },
            journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Another command with its audit records: both are committed, or neither is. For jobs of the
        /// leader, which could die between the two.
        34: WithAudit {
            /// The node that runs the job.
            node: u64,
            /// The texts of the records, each item within the limits of one batch.
            records: Vec<AuditTexts>,
            /// The command; neither `AsMember` nor `WithAudit`.
            command: Box<Command> as Nested,
        } => {
            level: AUDITED_JOBS, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Changes a certificate authority for services, or issues with it.
        35: ServiceCa(command: CaCommand) => match command {
            CaCommand::Configure { .. } => {
                level: SERVICE_CAS, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
            CaCommand::PublishGeneration { .. } | CaCommand::ReplaceIntermediate { .. }
            | CaCommand::RemoveGeneration { .. } | CaCommand::Issue { .. }
            | CaCommand::PublishRevocationList { .. } | CaCommand::ReportFailure { .. }
            | CaCommand::SweepCertificates { .. } | CaCommand::ChangeIntention { .. } => {
                level: SERVICE_CAS, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
            CaCommand::Certificate(command) => match (**command) {
                CertificateCommand::Issue { .. } | CertificateCommand::IssueDeclared { .. }
                | CertificateCommand::WriteRoots { .. } | CertificateCommand::ReportDeclaration { .. }
                | CertificateCommand::RenewDeclaration { .. } | CertificateCommand::ForgetDeclaration { .. }
                | CertificateCommand::RecordShown { .. } | CertificateCommand::Sweep { .. }
                | CertificateCommand::AddJwtKey { .. } | CertificateCommand::RemoveJwtKey { .. }
                | CertificateCommand::SetSigningRequest { .. } | CertificateCommand::RemoveCa { .. } => {
                    level: CERTIFICATE_SERVICE, journal: None, ends_logins: false, stores_reply: true,
                    site_lease: true, staging: false, reauthentication: Never,
                },
            },
            CaCommand::Acme(command) => match (**command) {
                AcmeCommand::AddBinding { .. } | AcmeCommand::RemoveBinding { .. }
                | AcmeCommand::Register { .. } | AcmeCommand::ChangeAccount { .. }
                | AcmeCommand::ChangeKey { .. } | AcmeCommand::Order { .. } | AcmeCommand::Authorize { .. }
                | AcmeCommand::SpendToken { .. } | AcmeCommand::Sweep { .. } => {
                    level: CERTIFICATE_SERVICE, journal: None, ends_logins: false, stores_reply: true,
                    site_lease: true, staging: false, reauthentication: Never,
                },
                AcmeCommand::AddOwnBinding { .. } | AcmeCommand::DeactivateAccount { .. } => {
                    level: REVOCATION, journal: None, ends_logins: false, stores_reply: true,
                    site_lease: true, staging: false, reauthentication: Never,
                },
            },
        },
        /// Rotates the root key or token-signing keys.
        36: Keys(command: KeyCommand) => match command {
            KeyCommand::RotateRoot(_) | KeyCommand::RotateSigningKeys(_) | KeyCommand::RotateAll { .. }
            | KeyCommand::CompleteRecovery { .. } | KeyCommand::Dismiss { .. }
            | KeyCommand::RemovePassword(_) => {
                level: KEY_ROTATION, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            KeyCommand::ResetAdmin { .. } => {
                level: KEY_ROTATION, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            KeyCommand::ReplaceRecoverySet(_) | KeyCommand::RemoveRecoverySet => {
                level: RECOVERY_SHARES, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Adds a version with the number that it has on another server.
        37: ImportSecret {
            /// The variable.
            resource: ResourceId,
            /// Must be greater than the current version.
            version: Version,
            /// The value, sealed for this resource.
            value: Sealed,
            /// Fingerprint of the plain value.
            fingerprint: Fingerprint,
        } => {
            level: IMPORTED_VERSIONS, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: ForRecord(resource),
        },
        /// Undoes a change, moves secrets, destroys values, or maintains the trash.
        38: Journal(command: JournalCommand) => match command {
            // An undo has only an index, so its route decides on reauthentication.
            JournalCommand::Undo(entry) => {
                level: JOURNAL, journal: Some(Undo(*entry)), ends_logins: true, stores_reply: true,
                site_lease: true, staging: true, reauthentication: Never,
            },
            JournalCommand::UndoMove(entry, _) => {
                level: SECRET_CHANGES, journal: Some(Undo(*entry)), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
            // Nothing that configures logins can move.
            JournalCommand::Move(_) => {
                level: SECRET_CHANGES, journal: Some(Api), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
            JournalCommand::Destroy(..) | JournalCommand::DestroyDeleted(..) | JournalCommand::Expire { .. }
            | JournalCommand::Reseal(_) => {
                level: JOURNAL, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Changes the keys or the metadata of a KV path.
        39: Kv(command: KvCommand) => match command {
            // An undo would revert only the added keys of a write. Paths and variables have versions instead.
            KvCommand::Write { .. } | KvCommand::SetMetadata(..) | KvCommand::Purge(_) => {
                level: SECRET_DELIVERY, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            KvCommand::Delete(_) | KvCommand::ChangeVersions(..) | KvCommand::ChangeMetadata { .. }
            | KvCommand::Configure(..) => {
                level: VAULT_MIGRATION, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Changes leases.
        40: Lease {
            /// The median of the members' clocks, so that one wrong clock neither ends nor prolongs a lease.
            now: Timestamp,
            /// The change.
            command: LeaseCommand,
        } => match command {
            LeaseCommand::Revoke(_) => {
                level: SECRET_DELIVERY, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
            LeaseCommand::Create { .. } | LeaseCommand::Renew { .. } | LeaseCommand::Forget(_)
            | LeaseCommand::Advance(_) | LeaseCommand::ExtendToken { .. } => {
                level: SECRET_DELIVERY, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            LeaseCommand::CreateForToken { .. } => {
                level: VAULT_SEMANTICS, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// As [`Command::RotateSecret`], for several variables: all of them are set, or none.
        41: RotateSecrets(values: BTreeMap<ResourceId, RotatedValue>) => {
            level: SECRET_DELIVERY, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Changes the sites.
        42: Sites(command: SiteCommand) => match command {
            SiteCommand::Name(_) | SiteCommand::Switch(_) | SiteCommand::SetLease(_)
            | SiteCommand::ResumeLease | SiteCommand::Promote { .. } => {
                level: SITES, journal: None, ends_logins: false, stores_reply: true,
                site_lease: false, staging: false, reauthentication: Always,
            },
        },
        /// As [`Command::IssueJoinToken`], for a voter of a cluster with sites.
        43: IssueSiteJoinToken {
            /// The digest of the token.
            digest: Digest,
            /// What it allows.
            token: JoinToken,
            /// The voter's site.
            site: String,
        } => {
            level: SITES, journal: None, ends_logins: false, stores_reply: true,
            site_lease: false, staging: false, reauthentication: Always,
        },
        /// Moves the retention time.
        44: RetentionTime(command: RetentionTimeCommand) => match (command.cause) {
            TimeCause::Uptime | TimeCause::Downtime | TimeCause::Correction { .. } => {
                level: RETENTION_TIME, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Changes the cluster's settings, or a member's addresses.
        45: Cluster(command: ClusterCommand) => match command {
            ClusterCommand::ChangeSettings { .. } | ClusterCommand::RecordFiles(_)
            | ClusterCommand::MoveMember { .. } => {
                level: CLUSTER_SETTINGS, journal: None, ends_logins: true, stores_reply: true,
                site_lease: false, staging: false, reauthentication: Always,
            },
        },
        /// Adds, changes and deletes secrets below a folder.
        47 or 59: WriteFolder(write: FolderWrite, descriptions: Option<Descriptions> as Extension) => {
            level: if descriptions.is_some() { SECRET_CHANGES } else { FOLDERS },
            // From `SECRET_CHANGES` on, `journal::origin` makes it `Api` in every case.
            journal: Some(if write.values.values().any(Option::is_none) { Api } else { System }),
            ends_logins: true, stores_reply: true,
            site_lease: true, staging: false, reauthentication: ForWrite(write),
        },
        /// Registers secret IDs for a host: all of them, or none.
        48: AddSecretIds(new: NewSecretIds) => {
            level: VAULT_MIGRATION, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Revokes a secret ID, and the tokens that were obtained with it.
        49: RevokeSecretId(key: SecretIdKey) => {
            level: VAULT_MIGRATION, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Records that the database has rejected all new passwords for a variable.
        50: RecordRejectedRotation(variable: ResourceId, rejection: RejectedRotation) => {
            level: REJECTED_ROTATIONS, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Invites a user, or disables or enables a user or host.
        51: User(command: UserCommand) => match (command.action) {
            // This ends temporary memberships, which no undo restores.
            UserAction::SetDisabled(true) => {
                level: of_disabling(&command.user), journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
            UserAction::SetDisabled(false) => {
                level: of_disabling(&command.user), journal: None, ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            UserAction::Invite(_) | UserAction::AcceptInvitation { .. } | UserAction::ResetPassword(_) => {
                level: DISABLED_USERS, journal: None, ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            UserAction::Enroll { .. } | UserAction::RemoveFactor(_) | UserAction::UseCode { .. } => {
                level: SECOND_FACTORS, journal: None, ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Requests, approves or ends temporary access.
        52: Access(command: AccessCommand) => match command {
            AccessCommand::Grant(..) | AccessCommand::Approve(_) => {
                level: TEMPORARY_ACCESS, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            AccessCommand::ApproveConfirmed(..) => {
                level: IDENTITIES, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            AccessCommand::DenyWithReason(..) => {
                level: NOTIFICATIONS, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
            AccessCommand::Request(..) | AccessCommand::Deny(_) | AccessCommand::End(_)
            | AccessCommand::Expire(_) => {
                level: TEMPORARY_ACCESS, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
        },
        /// A step of a large change; see [`crate::stage`].
        53: Stage(command: StageCommand) => match command {
            StageCommand::Add(..) | StageCommand::Commit(_) | StageCommand::Discard(_) => {
                level: STAGED_CHANGES, journal: None, ends_logins: false, stores_reply: false,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Changes which entries of an authenticator's directory or provider the roles stand for.
        54: Identity(webservice: ResourceId, command: IdentityCommand) => match command {
            IdentityCommand::Bind { .. } | IdentityCommand::Rebind(_) | IdentityCommand::Unbind(_)
            | IdentityCommand::Confirm(_) => {
                level: IDENTITIES, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            IdentityCommand::CreateUser { .. } => {
                level: IDENTITIES, journal: Some(System), ends_logins: true, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Records that the cluster's collector has received the audit chain up to this record.
        57: MarkAuditDelivered(last: u64) => {
            level: AUDIT_COLLECTOR, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Changes the webhook of a group, or records an attempt to send one of its messages.
        58: Webhook(group: RoleId, command: WebhookCommand) => match command {
            WebhookCommand::Set(_) | WebhookCommand::Delete | WebhookCommand::Test(_)
            | WebhookCommand::Record(..) => {
                level: NOTIFICATIONS, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
        },
        /// Creates a host that has enrolled on another server. It joins no layer.
        60: ImportHost {
            /// The host.
            host: RoleId,
            /// Its owner.
            factory: RoleId,
            /// Its first API key.
            key: NewApiKey,
            /// Addresses from which it may authenticate; empty means any.
            restricted_to: Vec<IpNet> as Texts,
            /// Names and values.
            annotations: Vec<(String, String)>,
        } => {
            level: CONJUR_MIGRATION, journal: Some(Api), ends_logins: true, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Replaces a role's first API key with the one that it has on another server.
        61: ImportApiKey(role: RoleId, key: NewApiKey) => {
            level: CONJUR_MIGRATION, journal: None, ends_logins: false, stores_reply: true,
            site_lease: true, staging: false, reauthentication: Always,
        },
        /// Changes the edge that a host runs.
        62: Edge(host: RoleId, command: EdgeCommand) => match command {
            EdgeCommand::Add { .. } => {
                level: EDGES, journal: Some(System), ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Always,
            },
            EdgeCommand::Join { .. } | EdgeCommand::Certify { .. } | EdgeCommand::Revoke | EdgeCommand::Remove => {
                level: EDGES, journal: None, ends_logins: false, stores_reply: true,
                site_lease: true, staging: false, reauthentication: Never,
            },
        },
        /// As [`Self::ChainAudit`], for the records of an edge.
        63: ChainEdgeAudit {
            /// The edge.
            host: RoleId,
            /// The digest of the key that it has presented.
            key: Digest,
            /// The number of the first record in the edge's spool.
            first: u64,
            /// How many records before it the edge has lost.
            lost: u64,
            /// The records, as the member has rewritten them.
            texts: AuditTexts as Texts,
        } => {
            level: EDGES, journal: None, ends_logins: false, stores_reply: false,
            site_lease: false, staging: false, reauthentication: Never,
        },
    }
}

variants! {
    /// A change to the state. `policy` is the policy whose load caused it.
    #[expect(missing_docs, reason = "the fields are those of the records that they become")]
    enum Event with event_properties() {
        /// A keyring was installed.
        0: KeyringInstalled { keyring: WrappedKeyring as Redacted } => {
            name: "keyring-installed", history: true, revokes: false, scope: Cluster,
            shows: [generation = keyring.generation],
        },
        /// An account was created, with its `admin` user, that user's API key, and its root policy.
        1: AccountCreated {
            account: AccountName,
            signing_key: SigningKey as Redacted,
            admin_key: NewApiKey as Redacted,
        } => {
            name: "account-created", history: true, revokes: false, scope: Account(account), shows: [account],
        },
        /// A role was created, without its resource. If the resource already exists, its owner becomes
        /// a member of the role.
        2: RoleAdded { role: RoleId, policy: Option<ResourceId> } => {
            name: "role-added", history: true, revokes: false, scope: Resource(role), shows: [role],
        },
        /// A role was removed, with its resource, memberships, permissions, credentials and everything
        /// it owned; see `rules/policy/removal.rs` for the full list.
        3: RoleRemoved { role: RoleId } => {
            name: "role-removed", history: true, revokes: true, scope: Resource(role), shows: [role],
        },
        /// A resource was created. If a role with that id exists, the owner becomes its member.
        4: ResourceAdded { resource: ResourceId, owner: RoleId, policy: Option<ResourceId> } => {
            name: "resource-added", history: true, revokes: false, scope: Resource(resource),
            shows: [resource, owner],
        },
        /// A resource has a new owner, who also replaces the old one as member of the role with that
        /// id.
        5: OwnerChanged { resource: ResourceId, owner: RoleId } => {
            name: "owner-changed", history: true, revokes: true, scope: Resource(resource),
            shows: [resource, owner],
        },
        /// A resource was removed, with the role of that id, its permissions, annotations, secrets and
        /// policy versions, and, for a policy, the rows that it declared; see `rules/policy/removal.rs`.
        6: ResourceRemoved { resource: ResourceId } => {
            name: "resource-removed", history: true, revokes: true, scope: Resource(resource), shows: [resource],
        },
        /// A membership was added, or its admin option changed.
        7: MembershipAdded { key: MembershipKey, admin_option: bool, policy: Option<ResourceId> } => {
            name: "membership-added", history: true, revokes: ByGroup(&key.role), scope: Resource(&key.role),
            shows: [role = key.role, member = key.member, ownership = key.ownership.then_some(true)],
        },
        /// A membership was removed.
        8: MembershipRemoved { key: MembershipKey } => {
            name: "membership-removed", history: true, revokes: true, scope: Resource(&key.role),
            shows: [role = key.role, member = key.member, ownership = key.ownership.then_some(true)],
        },
        /// A permission was added.
        9: PermissionAdded { key: PermissionKey, policy: Option<ResourceId> } => {
            name: "permission-added", history: true, revokes: false, scope: Resource(&key.resource),
            shows: [resource = key.resource, role = key.role, privilege = key.privilege],
        },
        /// A permission was removed.
        10: PermissionRemoved { key: PermissionKey } => {
            name: "permission-removed", history: true, revokes: true, scope: Resource(&key.resource),
            shows: [resource = key.resource, role = key.role, privilege = key.privilege],
        },
        /// An annotation was added or changed.
        11: AnnotationSet { resource: ResourceId, name: String, annotation: Annotation } => {
            name: "annotation-set", history: true, revokes: ByAnnotation(resource, name), scope: Resource(resource),
            shows: [resource, name],
        },
        /// An annotation was removed.
        12: AnnotationRemoved { resource: ResourceId, name: String } => {
            name: "annotation-removed", history: true, revokes: ByAnnotation(resource, name), scope: Resource(resource),
            shows: [resource, name],
        },
        /// A user or host got its first API key.
        13: CredentialCreated { role: RoleId, key: NewApiKey as Redacted, restricted_to: Vec<IpNet> as Texts } => {
            name: "credential-created", history: true, revokes: false, scope: Resource(role),
            shows: [role, restricted_to],
        },
        /// The addresses a role may authenticate from changed.
        14: RestrictionChanged { role: RoleId, restricted_to: Vec<IpNet> as Texts } => {
            name: "restriction-changed", history: true, revokes: true, scope: Resource(role),
            shows: [role, restricted_to],
        },
        /// An API key was replaced.
        15: ApiKeyRotated { role: RoleId, key: NewApiKey as Redacted } => {
            name: "api-key-rotated", history: true, revokes: true, scope: Resource(role), shows: [role],
        },
        /// A password was replaced.
        16: PasswordChanged { role: RoleId, password_hash: String as Redacted } => {
            name: "password-changed", history: true, revokes: true, scope: Resource(role), shows: [role],
        },
        /// A policy load was committed.
        17: PolicyLoaded {
            policy: ResourceId,
            version: u32,
            role: RoleId,
            client_ip: String,
            text: String,
            text_sha256: String,
        } => {
            name: "policy-loaded", history: true, revokes: false, scope: Resource(policy),
            shows: [policy, version, sha256 = text_sha256],
        },
        /// A version was added to a secret. `value` is `None` in events read from history.
        18: SecretVersionAdded {
            resource: ResourceId,
            version: Version,
            fingerprint: Fingerprint,
            value: Option<Sealed> as Redacted,
        } => {
            name: "secret-version-added", history: true, revokes: *fingerprint == Fingerprint::REMOVED,
            scope: Resource(resource),
            shows: [resource, version, removed = (*fingerprint == Fingerprint::REMOVED).then_some(true)],
        },
        /// All versions of a secret became due for rotation.
        19: SecretExpired { resource: ResourceId } => {
            name: "secret-expired", history: true, revokes: false, scope: Resource(resource), shows: [resource],
        },
        /// A join token was issued.
        20 or 40: JoinTokenIssued { digest: Digest, token: JoinToken as Extension } => {
            name: "join-token-issued", history: true, revokes: false, scope: Cluster,
            shows: [name = token.name, expires_at = token.expires_at, cidr = token.cidr],
        },
        /// A node was admitted; its id is the log index of the entry.
        21: MemberAdmitted { node: u64, member: ClusterMember, token: Option<Digest> } => {
            name: "member-admitted", history: true, revokes: false, scope: Cluster,
            shows: [node, name = member.name],
        },
        /// A node was removed from the cluster.
        22: MemberRemoved { node: u64 } => {
            name: "member-removed", history: true, revokes: true, scope: Cluster, shows: [node],
        },
        /// An account was deleted, with its signing key, everything in it, and what its roles owned in
        /// other accounts.
        23: AccountDeleted { account: AccountName } => {
            name: "account-deleted", history: true, revokes: true, scope: Account(account), shows: [account],
        },
        /// Host factory tokens were created.
        24 or 41: HostFactoryTokensIssued {
            factory: ResourceId,
            tokens: Vec<NewApiKey> as Redacted,
            cidr: Vec<IpNet> as Texts,
            expires_at: Timestamp,
            /// How often each may be used; `None` for no limit.
            uses: Option<u32> as Extension,
        } => {
            name: "host-factory-tokens-issued", history: true, revokes: false, scope: Resource(factory),
            shows: [factory, count = tokens.len(), cidr, expires_at, uses],
        },
        /// A host factory token was revoked.
        25: HostFactoryTokenRevoked { digest: Digest } => {
            name: "host-factory-token-revoked", history: true, revokes: true, scope: ActorsAccount, shows: [],
        },
        /// Expired host factory tokens were deleted.
        26: HostFactoryTokensExpired { digests: Vec<Digest> } => {
            name: "host-factory-tokens-expired", history: true, revokes: false, scope: Cluster,
            shows: [count = digests.len()],
        },
        /// An authenticator was enabled or disabled.
        27: AuthenticatorToggled { webservice: ResourceId, enabled: bool } => {
            name: "authenticator-toggled", history: true, revokes: !enabled, scope: Resource(webservice),
            shows: [resource = webservice, enabled],
        },
        /// An issuer was created or changed. `data` is `None` if it did not change, and in events read
        /// from history.
        28: IssuerSet { key: IssuerKey, kind: String, max_ttl: u32, data: Option<Sealed> as Redacted } => {
            name: "issuer-set", history: true, revokes: false, scope: Account(&key.account),
            shows: [issuer = key.issuer, account = key.account, kind, max_ttl],
        },
        /// An issuer was removed.
        29: IssuerRemoved { key: IssuerKey } => {
            name: "issuer-removed", history: true, revokes: true, scope: Account(&key.account),
            shows: [issuer = key.issuer, account = key.account],
        },
        /// A rotation added a version to a secret; `value` as in [`Event::SecretVersionAdded`].
        30: SecretRotated {
            resource: ResourceId,
            version: Version,
            fingerprint: Fingerprint,
            value: Option<Sealed> as Redacted,
            expires_at: Timestamp,
        } => {
            name: "secret-rotated", history: true, revokes: false, scope: Resource(resource),
            shows: [resource, version, expires_at],
        },
        /// Records of a node were appended to the audit chain, after a gap record if some were lost.
        31: AuditAppended { node: u64, first: u64, lost: u64, texts: AuditTexts as Texts } => {
            name: "audit-appended", history: false, revokes: false, scope: Cluster, shows: [],
        },
        /// A checkpoint was appended to the audit chain.
        32: AuditCheckpointed { checkpoint: AuditCheckpoint } => {
            name: "audit-checkpointed", history: false, revokes: false, scope: Cluster, shows: [],
        },
        /// The oldest records of the audit chain were deleted.
        33: AuditTrimmed { first: u64, base: Digest } => {
            name: "audit-trimmed", history: false, revokes: false, scope: Cluster, shows: [],
        },
        /// Certificates were installed.
        34: CertificatesInstalled { certificates: Vec<(CertificateKey, Certificate)> as Redacted } => {
            name: "certificates-installed", history: true, revokes: false, scope: Cluster,
            shows: [certificates = firsts(certificates)],
        },
        /// The renewal of a certificate was requested, or failed.
        35: CertificateMarked { key: CertificateKey, status: RenewalStatus } => {
            name: "certificate-marked", history: true, revokes: false, scope: Cluster,
            shows: [certificate = key.name, generation = key.generation],
        },
        /// A certificate was removed; a root is no longer trusted.
        36: CertificateRetired { key: CertificateKey } => {
            name: "certificate-retired", history: true, revokes: true, scope: Cluster,
            shows: [certificate = key.name, generation = key.generation],
        },
        /// Values were sealed again with the newest data key.
        37: Resealed { values: Vec<ResealedValue> as Redacted } => {
            name: "resealed", history: false, revokes: false, scope: Cluster, shows: [],
        },
        /// The cluster was reinitialized with a single node.
        38: ClusterRefounded { node: u64, member: ClusterMember } => {
            name: "cluster-refounded", history: true, revokes: true, scope: Cluster,
            shows: [node, name = member.name],
        },
        /// The cluster's feature level was raised.
        39: LevelRaised { level: u32 } => {
            name: "feature-level-raised", history: true, revokes: false, scope: Cluster, shows: [level],
        },
        /// A host factory token with a limited number of uses was used.
        42: HostFactoryTokenUsed { digest: Digest } => {
            name: "host-factory-token-used", history: true, revokes: false, scope: ActorsAccount, shows: [],
        },
        /// A certificate authority for services changed, or issued a certificate.
        43: ServiceCa(event: Box<CaEvent> as Redacted) => match (&**event) {
            CaEvent::GenerationPublished { id, .. } => {
                name: "service-ca-root-published", history: true, revokes: false, scope: Account(&id.ca.account),
                shows: [ca = id.ca, generation = id.number],
            },
            CaEvent::GenerationActivated { id } => {
                name: "service-ca-root-activated", history: true, revokes: false, scope: Account(&id.ca.account),
                shows: [ca = id.ca, generation = id.number],
            },
            CaEvent::IntermediateReplaced { id, .. } => {
                name: "service-ca-intermediate-replaced", history: true, revokes: false,
                scope: Account(&id.ca.account), shows: [ca = id.ca, generation = id.number],
            },
            CaEvent::GenerationRemoved { id } => {
                name: "service-ca-root-removed", history: true, revokes: true, scope: Account(&id.ca.account),
                shows: [ca = id.ca, generation = id.number],
            },
            CaEvent::Configured { ca, config, .. } => {
                name: "service-ca-configured", history: true, revokes: false, scope: Account(&ca.account),
                shows: [ca, provider = config.provider],
            },
            CaEvent::CertificateIssued { id, certificate, .. } => {
                name: "service-certificate-issued", history: true, revokes: false, scope: Account(&id.ca.account),
                shows: [
                    ca = id.ca, serial = id.serial.to_string(),
                    profile = certificate.profile, names = certificate.names,
                ],
            },
            CaEvent::RevocationListPublished { id, revoked, .. } => {
                name: "service-ca-revocation-list-published", history: true, revokes: !revoked.is_empty(),
                scope: Account(&id.ca.account), shows: [ca = id.ca, generation = id.number, revoked = firsts(revoked)],
            },
            CaEvent::FailureReported { ca, reason: Some(reason) } => {
                name: "service-ca-failed", history: true, revokes: false, scope: Account(&ca.account),
                shows: [ca, reason],
            },
            CaEvent::FailureReported { ca, reason: None } => {
                name: "service-ca-recovered", history: true, revokes: false, scope: Account(&ca.account), shows: [ca],
            },
            CaEvent::CertificatesSwept { ca, serials } => {
                name: "service-certificates-removed", history: true, revokes: false, scope: Account(&ca.account),
                shows: [ca, count = serials.len()],
            },
            CaEvent::IntentionChanged { id, change: Some(change) } => {
                name: "intention-set", history: true, revokes: !change.allowed, scope: Account(&id.account),
                shows: [source = id.source, destination = id.destination, allowed = change.allowed],
            },
            CaEvent::IntentionChanged { id, change: None } => {
                name: "intention-removed", history: true, revokes: true, scope: Account(&id.account),
                shows: [source = id.source, destination = id.destination],
            },
            CaEvent::Certificate(event) => match event {
                CertificateEvent::Issued { id, certificate, issuance, .. } => {
                    name: "service-certificate-issued", history: true, revokes: false, scope: Account(&id.ca.account),
                    shows: [
                        ca = id.ca, serial = id.serial.to_string(),
                        profile = certificate.profile, names = certificate.names,
                        protocol = issuance.protocol.name(), host = certificate.requested_by,
                    ],
                },
                CertificateEvent::DeclarationSet { policy, declaration: Some(declaration) } => {
                    name: "declaration-set", history: true, revokes: false, scope: Resource(policy),
                    shows: [policy, reason = declaration.failure.as_ref().map(|failure| failure.reason.clone())],
                },
                CertificateEvent::DeclarationSet { policy, declaration: None } => {
                    name: "declaration-removed", history: true, revokes: false, scope: Resource(policy), shows: [policy],
                },
                CertificateEvent::JwtKeySet { id, key: Some(_) } => {
                    name: "jwt-key-added", history: true, revokes: false, scope: Account(&id.ca.account),
                    shows: [ca = id.ca, number = id.number],
                },
                CertificateEvent::JwtKeySet { id, key: None } => {
                    name: "jwt-key-removed", history: true, revokes: true, scope: Account(&id.ca.account),
                    shows: [ca = id.ca, number = id.number],
                },
                CertificateEvent::SigningRequestSet { ca, request: Some(_) } => {
                    name: "signing-request-made", history: true, revokes: false, scope: Account(&ca.account), shows: [ca],
                },
                CertificateEvent::SigningRequestSet { ca, request: None } => {
                    name: "signing-request-dropped", history: true, revokes: false, scope: Account(&ca.account),
                    shows: [ca],
                },
                CertificateEvent::CaRemoved { ca } => {
                    name: "service-ca-removed", history: true, revokes: true, scope: Account(&ca.account), shows: [ca],
                },
            },
            CaEvent::Acme(event) => match event {
                AcmeEvent::BindingSet { id, binding } => {
                    name: "acme-binding-set", history: true, revokes: false, scope: Account(&id.account),
                    shows: [binding = id.id, host = binding.host],
                },
                AcmeEvent::AccountSet { id, account } => {
                    name: "acme-account-set", history: true, revokes: UnlessRegistration, scope: Account(&id.account),
                    shows: [account = id.id, host = account.host, deactivated = account.is_deactivated.then_some(true)],
                },
                AcmeEvent::OrderSet { id, order } => {
                    name: "acme-order-set", history: true, revokes: order.has_deactivated_authorization(),
                    scope: Account(&id.account),
                    shows: [
                        order = id.id, host = order.host,
                        names = order.identifiers.iter().map(|one| &one.value).collect::<Vec<_>>(),
                    ],
                },
                AcmeEvent::Spent { id, expires_at } if Nonce::new(id.value).expires_at != *expires_at => {
                    name: "token-revoked", history: true, revokes: true, scope: Account(&id.account),
                    shows: [expires_at],
                },
                AcmeEvent::Spent { .. } => {
                    name: "nonce-used", history: true, revokes: false, scope: Cluster, shows: [],
                },
                // A revoked binding. The expiry of a single binding is stored in the same way.
                AcmeEvent::Swept { bindings, orders, spent } if [bindings.len(), orders.len(), spent.len()] == [1, 0, 0] => {
                    name: "acme-swept", history: true, revokes: true, scope: Account(&bindings[0].account),
                    shows: [orders = orders.len(), binding = bindings[0].id],
                },
                AcmeEvent::Swept { orders, .. } => {
                    name: "acme-swept", history: true, revokes: false, scope: Cluster, shows: [orders = orders.len()],
                },
            },
        },
        /// The root key or a token-signing key was rotated.
        44: Keys(event: KeyEvent as Redacted) => match event {
            KeyEvent::RootRotated(root) => {
                name: "root-key-rotated", history: true, revokes: true, scope: Cluster,
                shows: [generation = root.keyring.generation],
            },
            KeyEvent::SigningKeyRotated(account, _) => {
                name: "token-key-rotated", history: true, revokes: true, scope: Account(account), shows: [account],
            },
            KeyEvent::RecoveryStarted(_) => {
                name: "key-recovery-started", history: true, revokes: true, scope: Cluster, shows: [],
            },
            KeyEvent::RecoveryCompleted => {
                name: "key-recovery-completed", history: true, revokes: false, scope: Cluster, shows: [],
            },
            KeyEvent::Dismissed(items) => {
                name: "exposure-dismissed", history: true, revokes: false, scope: Cluster, shows: [count = items.len()],
            },
            KeyEvent::PasswordRemoved(role) => {
                name: "password-removed", history: true, revokes: true, scope: Resource(role), shows: [role],
            },
            KeyEvent::RecoverySetReplaced(record) => {
                name: "recovery-shares-replaced", history: true, revokes: true, scope: Cluster,
                shows: [set = record.set.id()],
            },
            KeyEvent::RecoverySetRemoved => {
                name: "recovery-shares-removed", history: true, revokes: true, scope: Cluster, shows: [],
            },
        },
        /// A change was undone, or a value was destroyed. [`crate::journal`] computes the writes.
        45: Journal(event: JournalEvent) => match event {
            JournalEvent::Undone(account, entry) => {
                name: "change-undone", history: true, revokes: false, scope: Account(account), shows: [entry],
            },
            JournalEvent::Restored(resource, version) => {
                name: "secret-restored", history: true, revokes: false, scope: Resource(resource),
                shows: [resource, version],
            },
            // Those who see the new ID may not be allowed to see the old one, whose removal is an event of its own.
            JournalEvent::Moved { to, .. } => {
                name: "secret-moved", history: true, revokes: false, scope: Resource(to),
                shows: [resource = to],
            },
            JournalEvent::Destroyed(resource, version) => {
                name: "secret-destroyed", history: true, revokes: true, scope: Resource(resource),
                shows: [resource, version],
            },
            JournalEvent::DeletedDestroyed(resource, entry) => {
                name: "deleted-secret-destroyed", history: true, revokes: true, scope: Resource(resource),
                shows: [resource, entry],
            },
            JournalEvent::AvailabilityChanged(resource, version, availability) => {
                name: "secret-availability-changed", history: true,
                revokes: *availability != Availability::Available, scope: Resource(resource),
                shows: [resource, version, availability],
            },
        },
        /// A KV path was written. [`crate::rules::kv`] computes the writes at the end of the entry.
        46: Kv(event: KvEvent) => match event {
            // The events of the path's variables show the change, and whether it revokes.
            KvEvent::Written(..) | KvEvent::MetadataSet(..) | KvEvent::Purged(_) | KvEvent::WrittenEmpty(_)
            | KvEvent::VersionsChanged(..) | KvEvent::SettingsSet(..) | KvEvent::Configured(..) => {
                name: "kv-path-changed", history: false, revokes: false, scope: Cluster, shows: [],
            },
        },
        /// A lease or the expiry of a token changed.
        47: Lease(event: LeaseEvent) => match event {
            // Leases are in the audit trail. A lost revocation of one is recognized by its command.
            LeaseEvent::Changed(..) | LeaseEvent::Removed(_) | LeaseEvent::TokenExtended(..)
            | LeaseEvent::TokenExpired(_) | LeaseEvent::TokenCounted(..)
            | LeaseEvent::TokenStored(..) | LeaseEvent::TokenRemoved(_) => {
                name: "lease-changed", history: false, revokes: false, scope: Cluster, shows: [],
            },
        },
        /// The sites changed.
        48: Sites(event: Box<SiteEvent>) => match (&event.cause) {
            Some(SiteCommand::Name(site)) => {
                name: "site-named", history: true, revokes: false, scope: Cluster, shows: [site],
            },
            Some(SiteCommand::Switch(site)) => {
                name: "site-switched", history: true, revokes: false, scope: Cluster, shows: [site],
            },
            Some(SiteCommand::Promote { site, .. }) => {
                name: "site-promoted", history: true, revokes: false, scope: Cluster, shows: [site],
            },
            Some(SiteCommand::SetLease(seconds)) => {
                name: "site-lease-set", history: true, revokes: false, scope: Cluster, shows: [seconds],
            },
            Some(SiteCommand::ResumeLease) => {
                name: "site-lease-resumed", history: true, revokes: false, scope: Cluster,
                shows: [seconds = event.sites.lease_s],
            },
            None => {
                name: "sites-changed", history: true, revokes: false, scope: Cluster,
                shows: [sites = Vec::from_iter(event.sites.names())],
            },
        },
        /// The cluster's settings, or a member's addresses, changed.
        49: Cluster(event: Box<ClusterEvent>) => match (&**event) {
            ClusterEvent::SettingChanged { key, from, to: Some(to), by } => {
                name: "setting-stored", history: true, revokes: controls_access(key),
                scope: by.as_ref().map_or(Cluster, |role| Account(role.account())),
                shows: [setting = key, previous = from, value = to, by],
            },
            ClusterEvent::SettingChanged { key, from, to: None, by } => {
                name: "setting-removed", history: true, revokes: controls_access(key),
                scope: by.as_ref().map_or(Cluster, |role| Account(role.account())),
                shows: [setting = key, previous = from, by],
            },
            ClusterEvent::MemberMoved { node, name, peer_address, api_url } => {
                name: "member-moved", history: true, revokes: false, scope: Cluster,
                shows: [node, name, peer_address, api_url],
            },
            ClusterEvent::FileRecorded { .. } => {
                name: "file-recorded", history: false, revokes: false, scope: Cluster, shows: [],
            },
        },
        /// Secret IDs were registered for a host.
        50: SecretIdsAdded(new: NewSecretIds) => {
            name: "secret-ids-added", history: true, revokes: false, scope: Resource(&new.host),
            shows: [role = new.host, accessors = firsts(&new.digests)],
        },
        /// A secret ID was revoked.
        51: SecretIdRevoked(key: SecretIdKey) => {
            name: "secret-id-revoked", history: true, revokes: true, scope: Resource(&key.host),
            shows: [role = key.host, accessor = key.accessor.to_string()],
        },
        /// A user or host was disabled, or enabled again.
        52: UserDisabled { role: RoleId, disabled: bool } => match disabled {
            true => {
                name: "user-disabled", history: true, revokes: true, scope: Resource(role), shows: [role],
            },
            false => {
                name: "user-enabled", history: true, revokes: false, scope: Resource(role), shows: [role],
            },
        },
        /// The second factors of a user have changed, or one was used.
        53: Factor(role: RoleId, event: FactorEvent as Redacted) => match event {
            FactorEvent::Enrolled(_) => {
                name: "factor-enrolled", history: true, revokes: true, scope: Resource(role), shows: [role],
            },
            FactorEvent::Removed(_) => {
                name: "factor-removed", history: true, revokes: true, scope: Resource(role), shows: [role],
            },
            FactorEvent::CodeAccepted(_) | FactorEvent::CodeRejected => {
                name: "factor-used", history: false, revokes: false, scope: Resource(role), shows: [role],
            },
        },
        /// A request for temporary access has changed.
        54: Access(event: Box<AccessEvent>) => match (&event.request) {
            AccessRequest { closure: Some(closure), terms: Terms { key, .. }, created_at, .. } => {
                name: "access-ended", history: true, revokes: closure.cause != Cause::Expired,
                scope: Resource(&key.group),
                shows: [
                    request = event.key.number.to_string(), role = key.group, member = key.member,
                    status = event.request.status(*created_at), expires_at = event.request.expires_at(),
                ],
            },
            AccessRequest { started_at: Some(_), terms: Terms { key, .. }, created_at, .. } => {
                name: "access-started", history: true, revokes: false, scope: Resource(&key.group),
                shows: [
                    request = event.key.number.to_string(), role = key.group, member = key.member,
                    status = event.request.status(*created_at), expires_at = event.request.expires_at(),
                ],
            },
            AccessRequest { approvals, terms: Terms { key, .. }, created_at, .. } if !approvals.is_empty() => {
                name: "access-approved", history: true, revokes: false, scope: Resource(&key.group),
                shows: [
                    request = event.key.number.to_string(), role = key.group, member = key.member,
                    status = event.request.status(*created_at), expires_at = event.request.expires_at(),
                ],
            },
            AccessRequest { terms: Terms { key, .. }, created_at, .. } => {
                name: "access-requested", history: true, revokes: false, scope: Resource(&key.group),
                shows: [
                    request = event.key.number.to_string(), role = key.group, member = key.member,
                    status = event.request.status(*created_at), expires_at = event.request.expires_at(),
                ],
            },
        },
        /// A role was bound to an entry of an authenticator's directory or provider, or its binding was removed.
        55: BindingChanged { role: RoleId, webservice: ResourceId, binding: Option<Binding> } => {
            name: "binding-changed", history: true, revokes: binding.as_ref().is_some_and(|one| !one.is_creator),
            scope: Resource(role),
            shows: [role, webservice, is_bound = binding.is_some(), id = binding.as_ref().and_then(|one| one.id.clone())],
        },
        /// A role that a restore had held back can be bound by its name again.
        56: HoldLifted { role: RoleId, webservice: ResourceId } => {
            name: "hold-lifted", history: true, revokes: false, scope: Resource(role), shows: [role, webservice],
        },
        /// An edge was added, changed or removed.
        57: EdgeChanged { host: RoleId, edge: Option<Box<Edge>> } => {
            name: "edge-changed", history: true,
            // An invitation ends the key of a machine that has had a certificate.
            revokes: edge.as_ref().is_none_or(|one| match one.phase {
                EdgePhase::Invited(_) => one.certificate_expires_at.is_some(),
                EdgePhase::Joined => false,
                EdgePhase::Revoked(_) => true,
            }),
            scope: Resource(host),
            shows: [host, phase = edge.as_ref().map_or("removed", |one| one.phase.as_str())],
        },
    }
}

impl Nestable for Command {
    const WRAPPERS: &[u32] = &[33, 34, 46];
}

fn level_of_plan(changes: &[Event]) -> u32 {
    let levels = changes.iter().filter_map(|change| {
        let (Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key }) = change else {
            return None;
        };
        Some(of_permit_on(&key.resource))
    });
    levels.max().unwrap_or(0)
}

fn has_balancer(certificates: &[(CertificateKey, Certificate)]) -> bool {
    certificates.iter().any(|(key, _)| key.name.starts_with(BALANCER_PREFIX))
}

/// Whether a setting is in a section that decides who can log in, and what they can reach.
fn controls_access(setting: &str) -> bool {
    setting
        .split_once('.')
        .is_some_and(|(section, _)| matches!(section, "api" | "connect" | "console" | "vault"))
}

fn firsts<A, B>(pairs: &[(A, B)]) -> Vec<&A> {
    pairs.iter().map(|(first, _)| first).collect()
}
