//! Requests and responses of the admin socket. Both sides are the same program, so messages carry no
//! version number; only ever add fields.

use std::fmt;

pub use conclave_api_core::audit::filter::{AuditFilter, ChainPage, HistoryFilter};
use conclave_domain::audit::{AuditHead, AuditRecord};
use conclave_domain::digest::{hex, unhex};
use conclave_domain::records::Digest;
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

pub use super::results::{
    AdminStatus, BackupInfo, BackupStatus, CertificateInfo, ClockOffset, ClusterCertificates,
    Consumer, CreatedAccount, Expiring, HistoryEvent, HistoryItem, HistoryPage, JobStatus,
    KeysStatus, MemberReport, MemberStatus, RecoveryStatus, ResealStatus, RotationStatus,
    StateHash,
};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;

use super::cluster_history::ClusterHistory;
use super::exposure;
use super::lost::LostReport;
use super::sites::{SitePromotion, SiteSurvey};
use crate::audit::keys::{AuditKeys, PreviousAuditKey};
use crate::config::ReloadResult;
use crate::membership::seed::{Seed, SeedRole};

/// A request to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "kebab-case")]
pub enum Request {
    /// The status of this node and its cluster.
    Status,
    /// The last day of the cluster, as this node saw it.
    ClusterHistory,
    /// Issues a seed for one node.
    Seed {
        /// The name the node must take.
        name: String,
        /// Its role in the cluster.
        role: SeedRole,
        /// Seconds until the seed expires.
        life_s: u32,
        /// Name of the load balancer in front of a follower; the follower's own name by default.
        #[serde(default)]
        group: Option<String>,
        /// Additional host names under which clients reach a follower.
        #[serde(default)]
        names: Vec<String>,
        /// Addresses from which the node may join; empty for any.
        #[serde(default)]
        cidr: Vec<String>,
        /// The site of a voter, if the cluster has sites.
        #[serde(default)]
        site: Option<String>,
    },
    /// The position of each site. It needs no leader.
    Sites,
    /// Names the site of the existing voters.
    NameSite {
        /// Its name.
        name: String,
    },
    /// Makes a site the active one, and waits until it has all votes.
    SwitchSite {
        /// Its name.
        site: String,
    },
    /// Sets the site lease.
    SetSiteLease {
        /// Its duration; 0 disables it.
        seconds: u32,
    },
    /// What a promotion of this node's site would keep.
    PlanPromotion,
    /// Promotes this node's site, unless the result would be worse than the plan that the operator has confirmed.
    PromoteSite(SitePromotion),
    /// Waits until this node's site accepts writes after its promotion.
    AwaitPromotion,
    /// The changes that promotions have lost, from all members.
    SiteLost,
    /// Removes a member.
    Remove {
        /// Its name or id.
        member: String,
    },
    /// Transfers leadership to another voter.
    TransferLeader {
        /// Its name or id; the most caught-up voter by default.
        to: Option<String>,
    },
    /// Takes this node out of service (or back into it): its health check fails and it gives up leadership.
    Drain {
        /// Whether to take it back into service.
        undo: bool,
    },
    /// Creates an account.
    CreateAccount {
        /// Its name.
        name: String,
    },
    /// Deletes an account with everything in it.
    DeleteAccount {
        /// Its name.
        name: String,
    },
    /// The names of all accounts.
    Accounts,
    /// Hash of the state that this node has applied.
    StateHash,
    /// Takes a Raft snapshot now.
    Snapshot,
    /// Adds a new data key to the keyring.
    RotateKeys,
    /// Replaces the root key and every key that is derived from it.
    RotateRootKey,
    /// Replaces token-signing keys.
    RotateTokenKeys {
        /// The account; all accounts by default.
        account: Option<String>,
    },
    /// Replaces all keys that members share.
    RotateAllKeys {
        /// The IDs of the members that the operator has approved as recipients.
        members: Vec<u64>,
    },
    /// The secrets that must still be rotated.
    Exposed {
        /// Which ones to count.
        filter: exposure::Filter,
        /// The maximum number of IDs for each kind.
        limit: usize,
    },
    /// Stops listing exposed secrets.
    DismissExposed(exposure::Selection),
    /// Invalidates exposed secrets.
    RevokeExposed(exposure::Selection),
    /// Replaces the credentials of an account's `admin`.
    ResetAdmin {
        /// The name of the account.
        name: String,
    },
    /// The status of the data keys.
    Keys,
    /// Reloads the configuration file.
    Reload,
    /// Unseals a node that waits for its passphrase.
    Unseal {
        /// The passphrase.
        passphrase: PrivateText,
    },
    /// Re-encrypts the node's own files with the master key that its configuration file names now.
    Rewrap {
        /// A secret that only the client process can read: typed, or from a credential or file descriptor.
        secret: Option<PrivateText>,
    },
    /// A page of the audit chain.
    Audit {
        /// Number of the first record.
        from: u64,
    },
    /// A page of the audit records that match a filter.
    SearchAudit(Box<AuditFilter>),
    /// A page of the change history.
    History(HistoryFilter),
    /// All certificates.
    Certificates,
    /// Renews a certificate, or rotates the root.
    RenewCertificate {
        /// Its name.
        name: String,
    },
    /// Starts to use a root that was prepared by [`Request::RenewCertificate`].
    ActivateRoot,
    /// Issues a node certificate again without one of its names.
    RemoveCertificateName {
        /// The certificate.
        certificate: String,
        /// The host name or IP address.
        name: String,
    },
    /// The root certificates to trust.
    TrustBundle,
    /// Imports an externally issued certificate and serves it for the host names in it.
    ImportCertificate {
        /// Its name in `cert list`.
        name: String,
        /// The certificate and its intermediates, PEM, in any order.
        chain_pem: String,
        /// Its private key, PEM.
        key_pem: PrivateText,
        /// Root certificates that are not in the chain, PEM.
        roots_pem: String,
    },
    /// Creates a signing request for the cluster's intermediate CA, for an external CA to sign.
    RequestAuthority,
    /// Imports the intermediate CA that the external CA has signed.
    ImportAuthority {
        /// The certificate and its intermediates, PEM, in any order.
        chain_pem: String,
        /// The root certificate, PEM, if it is not in the chain.
        roots_pem: String,
    },
    /// Removes an imported certificate, or a root that has been replaced.
    RemoveCertificate {
        /// Its name.
        name: String,
        /// Its generation; the newest by default.
        generation: Option<u32>,
    },
    /// Creates a backup; its data follows the response line.
    Backup,
    /// Creates a backup in the configured store.
    StoreBackup,
    /// Moves the retention time to that of the clocks, if they show this date.
    ConfirmTime {
        /// Today's date, as YYYY-MM-DD.
        date: String,
        /// Whether data ages by the time that is skipped.
        after_downtime: bool,
    },
}

/// A secret in a request. It is zeroed on drop, and not shown by `Debug`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PrivateText(String);

impl PrivateText {
    /// Wraps a secret.
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// The secret.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for PrivateText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateText")
    }
}

impl Drop for PrivateText {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

/// The response to a [`Request`].
#[derive(Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "kebab-case")]
pub enum Response {
    /// To [`Request::Status`].
    Status(Box<AdminStatus>),
    /// To [`Request::ClusterHistory`].
    ClusterHistory(ClusterHistory),
    /// To [`Request::Seed`].
    Seed(Box<Seed>),
    /// To [`Request::Sites`].
    Sites(SiteSurvey),
    /// To [`Request::SiteLost`].
    SiteLost(LostReport),
    /// To [`Request::PlanPromotion`] and [`Request::PromoteSite`].
    Promotion(SitePromotion),
    /// To [`Request::CreateAccount`].
    Account(CreatedAccount),
    /// To [`Request::Accounts`].
    Accounts {
        /// Their names, in order.
        names: Vec<String>,
    },
    /// To [`Request::StateHash`].
    StateHash(StateHash),
    /// To [`Request::TransferLeader`].
    Leader {
        /// The leader now.
        leader: Option<u64>,
    },
    /// To [`Request::Keys`] and the requests that change a key.
    Keys(Box<KeysStatus>),
    /// To [`Request::Exposed`].
    Exposed(exposure::Report),
    /// To [`Request::DismissExposed`] and [`Request::RevokeExposed`].
    Resolved {
        /// The number of secrets.
        count: usize,
    },
    /// To [`Request::Reload`].
    Reloaded(ReloadResult),
    /// To [`Request::Audit`].
    Audit(Box<AuditResponse>),
    /// To [`Request::SearchAudit`].
    AuditRecords(ChainPage),
    /// To [`Request::History`].
    History(HistoryPage),
    /// To [`Request::Certificates`].
    Certificates {
        /// By name and generation.
        rows: Vec<CertificateInfo>,
        /// Members whose clocks are off.
        clocks: Vec<ClockOffset>,
    },
    /// To [`Request::RenewCertificate`].
    Renewed {
        /// The new generation.
        revision: u32,
    },
    /// To [`Request::RenewCertificate`], if the new root waits for [`Request::ActivateRoot`].
    RootPrepared {
        /// Its generation.
        revision: u32,
    },
    /// To [`Request::RequestAuthority`].
    Requested {
        /// The request, PEM.
        pem: String,
    },
    /// To [`Request::ImportCertificate`] and [`Request::ImportAuthority`].
    Imported {
        /// Its name among the cluster's certificates.
        name: String,
        /// Its generation.
        revision: u32,
        /// The host names that it is served for.
        names: Vec<String>,
        /// The subject of its root certificate.
        root: String,
    },
    /// To [`Request::Backup`].
    Backup(Box<BackupInfo>),
    /// To [`Request::StoreBackup`].
    StoredBackup {
        /// Its name in the store.
        name: String,
        /// What it contains.
        backup: Box<BackupInfo>,
        /// A problem that did not prevent the backup.
        warning: Option<String>,
    },
    /// To [`Request::TrustBundle`].
    TrustBundle {
        /// PEM.
        pem: String,
    },
    /// To [`Request::ConfirmTime`].
    TimeConfirmed {
        /// The new retention time, in RFC 3339 format.
        time: String,
    },
    /// Success without a result.
    Done,
    /// The request failed.
    Refused {
        /// The exit code for the command line.
        exit: u8,
        /// Why.
        message: String,
    },
}

impl Response {
    /// The response that reports a failure.
    pub fn refused(failure: &Failure) -> Self {
        Self::Refused { exit: failure.exit as u8, message: failure.message.clone() }
    }

    /// Turns a refusal, or a response of an unexpected kind, into a failure.
    pub fn into_failure(self) -> Failure {
        match self {
            Self::Refused { exit, message } => Failure::with_text(
                match exit {
                    code if code == Exit::Unavailable as u8 => Exit::Unavailable,
                    code if code == Exit::Refused as u8 => Exit::Refused,
                    code if code == Exit::NotFound as u8 => Exit::NotFound,
                    code if code == Exit::Fault as u8 => Exit::Fault,
                    code if code == Exit::Usage as u8 => Exit::Usage,
                    code if code == Exit::Configuration as u8 => Exit::Configuration,
                    _ => Exit::Failed,
                },
                &Text::document(&message),
            ),
            Self::Status(_)
            | Self::ClusterHistory(_)
            | Self::Seed(_)
            | Self::Sites(_)
            | Self::SiteLost(_)
            | Self::Promotion(_)
            | Self::Account(_)
            | Self::Accounts { .. }
            | Self::StateHash(_)
            | Self::Leader { .. }
            | Self::Keys(_)
            | Self::Exposed(_)
            | Self::Resolved { .. }
            | Self::Reloaded(_)
            | Self::Audit(_)
            | Self::AuditRecords(_)
            | Self::History(_)
            | Self::Certificates { .. }
            | Self::RootPrepared { .. }
            | Self::Renewed { .. }
            | Self::Imported { .. }
            | Self::Requested { .. }
            | Self::Backup(_)
            | Self::StoredBackup { .. }
            | Self::TrustBundle { .. }
            | Self::TimeConfirmed { .. }
            | Self::Done => Failure::new(Exit::Failed, "unexpected response from the node"),
        }
    }
}

/// A page of the audit chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditPage {
    /// The cluster.
    pub cluster_id: String,
    /// The keys that sign its checkpoints.
    pub keys: AuditKeys,
    /// The first and last record of the chain.
    pub head: AuditHead,
    /// A new signed checkpoint for the head, as text.
    pub end: String,
    /// Records with their numbers, in order; empty at the end of the chain.
    pub records: Vec<(u64, AuditRecord)>,
}

/// An [`AuditPage`] as JSON, with hashes in hex.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditResponse {
    cluster_id: String,
    key: String,
    #[serde(default)]
    previous_keys: Vec<PreviousAuditKey>,
    first: u64,
    base: String,
    last: u64,
    hash: String,
    checkpointed: u64,
    end: String,
    records: Vec<AuditResponseRecord>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct AuditResponseRecord {
    number: u64,
    node: u64,
    sequence: u64,
    hash: String,
    text: String,
}

impl From<AuditPage> for AuditResponse {
    fn from(page: AuditPage) -> Self {
        let line = |(number, record): (u64, AuditRecord)| AuditResponseRecord {
            number,
            node: record.node,
            sequence: record.sequence,
            hash: hex(&record.hash.0),
            text: record.text,
        };
        Self {
            cluster_id: page.cluster_id,
            key: hex(&page.keys.current),
            previous_keys: page.keys.previous,
            first: page.head.first,
            base: hex(&page.head.base.0),
            last: page.head.last,
            hash: hex(&page.head.hash.0),
            checkpointed: page.head.last_checkpointed,
            end: page.end,
            records: page.records.into_iter().map(line).collect(),
        }
    }
}

impl TryFrom<AuditResponse> for AuditPage {
    type Error = Failure;

    fn try_from(answer: AuditResponse) -> Result<Self, Failure> {
        let invalid_hash = || Failure::new(Exit::Failed, "the node sent an invalid hash");
        let digest = |text: &str| unhex(text).map(Digest).ok_or_else(invalid_hash);
        let record = |line: AuditResponseRecord| -> Result<(u64, AuditRecord), Failure> {
            let hash = digest(&line.hash)?;
            let (node, sequence) = (line.node, line.sequence);
            Ok((line.number, AuditRecord { node, sequence, text: line.text, hash }))
        };
        Ok(Self {
            cluster_id: answer.cluster_id,
            keys: AuditKeys {
                current: unhex(&answer.key).ok_or_else(invalid_hash)?,
                previous: answer.previous_keys,
            },
            head: AuditHead {
                first: answer.first,
                base: digest(&answer.base)?,
                last: answer.last,
                hash: digest(&answer.hash)?,
                last_checkpointed: answer.checkpointed,
            },
            end: answer.end,
            records: answer.records.into_iter().map(record).collect::<Result<_, Failure>>()?,
        })
    }
}
