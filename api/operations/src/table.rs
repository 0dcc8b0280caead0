//! The table of operations. A row with `audit` changes something, and one without a route is available only on the
//! admin socket.

use std::time::Duration;

use conclave_api_types::audit::ChainPage;
use conclave_api_types::filters::{AuditFilter, HistoryFilter};
use conclave_domain::model::site::SITE_LEASE_S;
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::audit::AuditResponse;
use crate::cluster_history::ClusterHistory;
use crate::edge::{EdgeList, EdgeSeed, RevokedEdge};
use crate::exposure::{Filter, Report, Selection};
use crate::lost::LostReport;
use crate::private_text::PrivateText;
use crate::results::{
    AccountNames, AdminStatus, BackupInfo, BackupList, BalancerCertificate, ClusterCertificates,
    ConfirmedTime, Count, CreatedAccount, Done, ExportedBackupKey, HistoryPage, Imported,
    KeysStatus, Leader, LiftedFence, NewBackup, Pem, Renewal, ResentAudit, ShareProgress,
    StateHash,
};
use crate::seed::{Seed, SeedRole};
use crate::settings::{ReloadResult, SettingChanges, SettingList, SettingsPlan};
use crate::sites::{COMPLETION_DEADLINE, SitePromotion, SiteSurvey};
use crate::spec::Privilege::{Audit, Operate, Read};
use crate::spec::{Description, Entry, Operation, Spec, Visitor};

/// For an operation that waits for a site switch or a promotion, and before that for `seconds`.
const fn after_completion(seconds: u32) -> Duration {
    Duration::from_secs(60 + COMPLETION_DEADLINE.as_secs() + seconds as u64)
}

macro_rules! operations {
    ($(
        #[doc = $summary:literal]
        $type:ident { $($(#[$meta:meta])* $field:ident: $field_type:ty,)* } -> $response:ty {
            $spec:expr $(, audit $operation:literal => $description:expr)? $(,)?
        }
    )*) => {
        $(
            #[doc = $summary]
            #[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
            pub struct $type { $($(#[$meta])* pub $field: $field_type,)* }

            impl Operation for $type {
                type Response = $response;
                const SPEC: Spec = $spec;

                fn describe(&self) -> Option<Description> {
                    let Self { $($field),* } = self;
                    // A description need not use every field.
                    $(let _ = $field;)*
                    None$(.or(Some(named($operation, $description))))?
                }
            }
        )*

        /// All operations.
        pub static TABLE: &[Entry] = &[$(Entry {
            spec: $type::SPEC,
            summary: $summary.trim_ascii(),
            audit_operation: operations!(@option $($operation)?),
            has_fields: !<[&str]>::is_empty(&[$(stringify!($field)),*]),
            request: $type::json_schema,
            response: SchemaGenerator::subschema_for::<$response>,
        }),*];

        /// Calls a visitor with the type of the operation that has this name, if there is one. A visitor that lacks an
        /// operation does not compile.
        pub fn visit<T, V>(name: &str, visitor: V) -> Option<T>
        where
            $(V: Visitor<$type, Output = T>,)*
        {
            $(if name == $type::SPEC.name {
                return Some(<V as Visitor<$type>>::visit(visitor));
            })*
            None
        }
    };
    (@option) => { None };
    (@option $value:literal) => { Some($value) };
}

/// The row of the operation with this name.
pub fn find(name: &str) -> Option<&'static Entry> {
    TABLE.iter().find(|entry| entry.spec.name == name)
}

fn named(operation: &'static str, description: Description) -> Description {
    if description.operation.is_empty() {
        Description { operation, ..description }
    } else {
        description
    }
}

operations! {
    /// Get the status of a node and its cluster
    GetStatus {} -> AdminStatus {
        Spec::new("status").answer("status").https(Read, "/cluster/status"),
    }

    /// Get the election history and one day of per-minute samples
    GetClusterHistory {} -> ClusterHistory {
        Spec::new("cluster-history").answer("cluster-history").https(Read, "/cluster/history"),
    }

    /// Get a hash of the state that a node has applied
    HashState {} -> StateHash {
        Spec::new("state-hash").answer("state-hash").https(Read, "/cluster/state-hash").scan(),
    }

    /// Take a Raft snapshot on a node
    TakeSnapshot {} -> Done {
        Spec::new("snapshot").https(Operate, "/cluster/snapshot").without_leader().repeatable(),
        audit "take-snapshot" => Description::new("took a snapshot"),
    }

    /// Issue a seed for one node
    IssueSeed {
        /// The name that the node must have.
        name: String,
        /// Its role in the cluster.
        role: SeedRole,
        /// Seconds until the seed expires.
        life_s: u32,
        /// The name of the load balancer in front of a follower; the follower's own name by default.
        #[serde(default)]
        group: Option<String>,
        /// Additional host names under which clients reach a follower.
        #[serde(default)]
        names: Vec<String>,
        /// The addresses from which the node may join; empty for any.
        #[serde(default)]
        cidr: Vec<String>,
        /// The site of a voter, if the cluster has sites.
        #[serde(default)]
        site: Option<String>,
    } -> Seed {
        Spec::new("seed").answer("seed"),
        audit "issue-seed" => {
            let (role, cidr) = (role.as_str(), cidr.join(", "));
            let in_site = site.as_ref().map_or_default(|site| format!(" in site {site}"));
            let at = if cidr.is_empty() { "" } else { " at " };
            Description::new(format!("issued a seed for the {role} {name}{in_site}{at}{cidr}"))
                .with("name", name)
                .with("role", role)
                .with("site", site.clone().unwrap_or_default())
                .with("cidr", cidr)
        },
    }

    /// Remove a member
    RemoveMember {
        /// Its name or ID.
        member: String,
        /// Whether to remove it even if it may have the last copy of audit records.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        lose_audit_records: bool,
        /// The ID of the cluster, which is required for the last voter of an unreachable site.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        confirm: Option<String>,
    } -> Done {
        Spec::new("remove").https(Operate, "/cluster/members/remove"),
        audit "remove-member" => {
            let loss = if *lose_audit_records { ", accepting the loss of audit records" } else { "" };
            let confirmed = if confirm.is_some() { ", with confirmation" } else { "" };
            Description::new(format!("removed {member}{loss}{confirmed}")).with("name", member)
        },
    }

    /// Transfer leadership to another voter
    TransferLeader {
        /// Its name or ID; the most up-to-date voter by default.
        to: Option<String>,
    } -> Leader {
        Spec::new("transfer-leader").answer("leader").https(Operate, "/cluster/transfer-leader"),
        audit "transfer-leader" => {
            let to = to.as_deref().unwrap_or("the most up-to-date voter");
            Description::new(format!("transferred leadership to {to}")).with("heir", to)
        },
    }

    /// Take a node out of service, or return it to service
    Drain {
        /// Whether to return it to service.
        #[serde(default)]
        undo: bool,
    } -> Done {
        Spec::new("drain").https(Operate, "/cluster/drain").on_named_node().without_leader().repeatable(),
        audit "drain" => if *undo {
            named("undrain", Description::new("returned the node to service"))
        } else {
            Description::new("took the node out of service")
        },
    }

    /// Move the retention time to that of the clocks
    ConfirmTime {
        /// Today's date, as YYYY-MM-DD. Nothing changes unless the clocks show it.
        date: String,
        /// Whether data ages by the time that is skipped.
        after_downtime: bool,
    } -> ConfirmedTime {
        Spec::new("confirm-time").answer("time-confirmed"),
        audit "confirm-time" => Description::new(format!("tried to confirm the date {date:.32}")),
    }

    /// Lift the fence of a recovery that was a mistake
    LiftFence {
        /// The ID of the recovered cluster. Nothing changes without it.
        #[serde(default)]
        confirm: Option<String>,
        /// Whether to proceed although a member does not respond.
        #[serde(default)]
        force: bool,
    } -> LiftedFence {
        Spec::new("unfence").answer("unfenced"),
        audit "unfence" => Description::new("tried to lift the fence of a recovery"),
    }

    /// Reload the configuration file of a node
    Reload {} -> ReloadResult {
        Spec::new("reload").answer("reloaded").https(Operate, "/cluster/reload").on_named_node().without_leader(),
        audit "reload-configuration" => Description::new("reloaded the configuration"),
    }

    /// List the settings of a node, each with its source
    ListSettings {} -> SettingList {
        Spec::new("settings").https(Read, "/cluster/settings"),
    }

    /// Show what a change of the cluster's settings would do
    PlanSettings {
        /// The changes.
        #[serde(flatten)]
        changes: SettingChanges,
    } -> SettingsPlan {
        Spec::new("plan-settings").https(Operate, "/cluster/settings/plan").repeatable(),
    }

    /// Store or remove settings of the cluster
    ChangeSettings {
        /// The changes.
        #[serde(flatten)]
        changes: SettingChanges,
        /// Whether the changes may shorten a retention.
        #[serde(default)]
        may_delete: bool,
    } -> SettingsPlan {
        Spec::new("change-settings").https(Operate, "/cluster/settings/change").repeatable(),
        audit "change-settings" => Description::new("changed the cluster's settings").with("keys", changes.keys()),
    }

    /// Get the position of each site
    GetSites {} -> SiteSurvey {
        Spec::new("sites").answer("sites").https(Read, "/cluster/sites"),
    }

    /// List the changes that promotions have lost
    ListLostChanges {} -> LostReport {
        Spec::new("site-lost").answer("site-lost").https(Read, "/cluster/sites/lost").scan(),
    }

    /// Name the site of the existing voters
    NameSite {
        /// Its name.
        name: String,
    } -> Done {
        Spec::new("name-site").https(Operate, "/cluster/sites/name").repeatable(),
        audit "name-site" => Description::new(format!("named the site {name}")).with("site", name),
    }

    /// Activate a site, and wait until it has all votes
    SwitchSite {
        /// Its name.
        site: String,
    } -> Done {
        Spec::new("switch-site").https(Operate, "/cluster/sites/switch").deadline(after_completion(0)).repeatable(),
        audit "switch-site" => Description::new(format!("requested a switch to site {site}")).with("site", site),
    }

    /// Set the site lease
    SetSiteLease {
        /// Its duration; 0 disables it.
        seconds: u32,
    } -> Done {
        Spec::new("set-site-lease").https(Operate, "/cluster/sites/lease").repeatable(),
        audit "set-site-lease" => Description::new(format!("set the site lease to {seconds} seconds"))
            .with("seconds", seconds.to_string()),
    }

    /// Show what a promotion of a node's site would keep
    PlanPromotion {} -> SitePromotion {
        Spec::new("plan-promotion").answer("promotion").https(Operate, "/cluster/sites/plan-promotion").without_leader(),
    }

    /// Promote a node's site, unless the result would be worse than the plan
    PromoteSite {
        /// The plan that the operator has confirmed.
        #[serde(flatten)]
        plan: SitePromotion,
    } -> SitePromotion {
        Spec::new("promote-site").answer("promotion").https(Operate, "/cluster/sites/promote").without_leader(),
        audit "promote-site" => Description::new(format!("tried to promote site {}", plan.site)).with("site", &plan.site),
    }

    /// Wait until a node's site accepts writes after its promotion
    AwaitPromotion {
        /// The number of the timeline that the promotion has started. The request fails if another promotion prevails.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeline: Option<u64>,
    } -> Done {
        Spec::new("await-promotion")
            .https(Operate, "/cluster/sites/await-promotion")
            .deadline(after_completion(*SITE_LEASE_S.end()))
            .without_leader()
            .repeatable(),
    }

    /// Add an edge, and issue its seed
    AddEdge {
        /// The ID of its host, which is created if it does not exist.
        host: String,
        /// The account of the host; by default the caller's, or the only one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// The DNS names and IP addresses under which clients reach the edge.
        names: Vec<String>,
        /// The URLs at which the edge reaches the cluster; those of all members by default.
        #[serde(default)]
        urls: Vec<String>,
        /// Minutes until the seed expires; 60 by default.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        minutes: Option<u32>,
        /// Whether to revoke the key of a machine that has already joined as this edge.
        #[serde(default)]
        replace: bool,
    } -> EdgeSeed {
        Spec::new("add-edge").https(Operate, "/cluster/edges/add"),
        audit "add-edge" => {
            let replacing = if *replace { ", replacing its machine" } else { "" };
            Description::new(format!("issued a seed for the edge {host}{replacing}")).with("names", names.join(", "))
        },
    }

    /// List the edges, each with its last report
    ListEdges {} -> EdgeList {
        Spec::new("list-edges").https(Read, "/cluster/edges"),
    }

    /// Revoke the key of an edge, and list what must still be rotated
    RevokeEdge {
        /// The ID of its host.
        host: String,
        /// The account of the host; by default the caller's, or the only one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
    } -> RevokedEdge {
        Spec::new("revoke-edge").https(Operate, "/cluster/edges/revoke").deadline(Duration::from_mins(5)).repeatable(),
        audit "revoke-edge" => Description::new(format!("revoked the edge {host}")),
    }

    /// Remove an edge, but not its host
    RemoveEdge {
        /// The ID of its host.
        host: String,
        /// The account of the host; by default the caller's, or the only one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// Whether to remove it even if it has joined and is not revoked.
        #[serde(default)]
        force: bool,
    } -> Done {
        Spec::new("remove-edge").https(Operate, "/cluster/edges/remove"),
        audit "remove-edge" => Description::new(format!("removed the edge {host}")),
    }

    /// List the names of the accounts
    ListAccounts {} -> AccountNames {
        Spec::new("accounts").answer("accounts").https(Read, "/cluster/accounts"),
    }

    /// Create an account
    CreateAccount {
        /// Its name.
        name: String,
    } -> CreatedAccount {
        Spec::new("create-account").answer("account"),
        audit "create-account" => Description::new(format!("created the account {name}")).with("name", name),
    }

    /// Delete an account with everything in it
    DeleteAccount {
        /// Its name.
        name: String,
    } -> Done {
        Spec::new("delete-account").deadline(Duration::from_mins(3)),
        audit "delete-account" => Description::new(format!("deleted the account {name}")).with("name", name),
    }

    /// Replace the credentials of an account's admin
    ResetAdmin {
        /// The name of the account.
        name: String,
    } -> CreatedAccount {
        Spec::new("reset-admin").answer("account"),
        audit "reset-admin" => Description::new("reset the credentials of admin").with("account", name),
    }

    /// Get the status of the keys
    GetKeys {} -> KeysStatus {
        Spec::new("keys").answer("keys").https(Read, "/cluster/keys"),
    }

    /// Add a new data key to the keyring
    RotateDataKey {} -> KeysStatus {
        Spec::new("rotate-keys").answer("keys").https(Operate, "/cluster/keys/rotate"),
        audit "rotate-data-key" => Description::new("rotated the data key"),
    }

    /// Replace the root key and every key that is derived from it
    RotateRootKey {} -> KeysStatus {
        Spec::new("rotate-root-key").answer("keys").https(Operate, "/cluster/keys/rotate-root"),
        audit "rotate-root-key" => Description::new("rotated the root key"),
    }

    /// Replace token-signing keys
    RotateTokenKeys {
        /// The account; all accounts by default.
        account: Option<String>,
    } -> KeysStatus {
        Spec::new("rotate-token-keys").answer("keys").https(Operate, "/cluster/keys/rotate-tokens"),
        audit "rotate-token-keys" => Description::new("rotated the token-signing keys")
            .with("account", account.clone().unwrap_or_default()),
    }

    /// Replace all keys that members share
    RotateAllKeys {
        /// The IDs of the members that the operator has approved as recipients.
        members: Vec<u64>,
        /// The ID of the recovery shares that the operator has approved, if the cluster has any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        recovery_set: Option<String>,
    } -> KeysStatus {
        Spec::new("rotate-all-keys").answer("keys"),
        audit "rotate-all-keys" => Description::new("rotated all keys"),
    }

    /// List the secrets that must still be rotated
    ListExposed {
        /// Which ones to count.
        filter: Filter,
        /// The maximum number of IDs for each kind.
        limit: usize,
    } -> Report {
        Spec::new("exposed").answer("exposed").https(Read, "/cluster/keys/exposed").scan(),
    }

    /// Stop listing exposed secrets
    DismissExposed {
        /// Which ones.
        #[serde(flatten)]
        selection: Selection,
    } -> Count {
        Spec::new("dismiss-exposed").answer("resolved"),
        audit "dismiss-exposed" => Description::new("dismissed exposed secrets").with("kind", selection.kind.name()),
    }

    /// Invalidate exposed secrets
    RevokeExposed {
        /// Which ones.
        #[serde(flatten)]
        selection: Selection,
    } -> Count {
        Spec::new("revoke-exposed").answer("resolved"),
        audit "revoke-exposed" => Description::new("revoked exposed secrets").with("kind", selection.kind.name()),
    }

    /// Unseal a node that waits for its passphrase
    Unseal {
        /// The passphrase.
        passphrase: PrivateText,
    } -> Done {
        Spec::new("unseal"),
        audit "unseal" => Description::new("unsealed the node"),
    }

    /// Give one recovery share to a sealed node
    UnsealWithShare {
        /// The share.
        share: PrivateText,
    } -> ShareProgress {
        Spec::new("unseal-with-share").answer("shares"),
        audit "unseal-with-shares" => Description::new("unsealed the node with recovery shares"),
    }

    /// Replace the set of recovery shares
    ReplaceRecoveryShares {
        /// The public key and the digests of the shares, in hexadecimal.
        set: String,
        /// The key that authenticates backups to the holders of the shares, in hexadecimal.
        authentication_key: PrivateText,
    } -> KeysStatus {
        Spec::new("replace-recovery-shares").answer("keys"),
        audit "replace-recovery-shares" => Description::new("created a set of recovery shares"),
    }

    /// Encrypt a node's own files with the master key that its configuration file names now
    Rewrap {
        /// A secret that only the client process can read: typed, or from a credential or file descriptor.
        secret: Option<PrivateText>,
        /// For the method `shares`, enough of them to show that they will unseal the node.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        shares: Vec<PrivateText>,
    } -> KeysStatus {
        Spec::new("rewrap").answer("keys"),
        audit "rewrap-master-key" => Description::new("changed the node's master key"),
    }

    /// Get a page of the audit chain, with the records of all accounts
    ReadAudit {
        /// The number of the first record.
        from: u64,
        /// Describe the chain as if it began with this record.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        first: Option<u64>,
    } -> AuditResponse {
        Spec::new("audit").answer("audit").https(Audit, "/cluster/audit").scan(),
    }

    /// Send audit records to the collector again, as many as fit into one request
    ResendAudit {
        /// The number of the first record.
        from: u64,
        /// The number of the last record; the newest one by default.
        #[serde(default)]
        to: Option<u64>,
    } -> ResentAudit {
        Spec::new("resend-audit").answer("audit-resent").deadline(Duration::from_mins(2)),
        audit "resend-audit" => Description::new("tried to send audit records to the collector again").with("first", from.to_string()),
    }

    /// Get a page of the audit records that match a filter
    SearchAudit {
        /// The filter.
        #[serde(flatten)]
        filter: AuditFilter,
    } -> ChainPage {
        Spec::new("search-audit").answer("audit-records"),
    }

    /// Get a page of the change history
    SearchHistory {
        /// The filter.
        #[serde(flatten)]
        filter: HistoryFilter,
    } -> HistoryPage {
        Spec::new("history").answer("history"),
    }

    /// List the cluster certificates
    ListCertificates {} -> ClusterCertificates {
        Spec::new("certificates").answer("certificates").https(Read, "/cluster/certificates"),
    }

    /// Get the root certificates that clients must trust
    ExportRoots {} -> Pem {
        Spec::new("trust-bundle").answer("trust-bundle").https(Read, "/cluster/certificates/roots"),
    }

    /// Renew a cluster certificate, or rotate the root
    RenewCertificate {
        /// Its name.
        name: String,
    } -> Renewal {
        Spec::new("renew-certificate").answer("renewed").https(Operate, "/cluster/certificates/renew"),
        audit "renew-certificate" => Description::new(format!("requested a new generation of the certificate {name}"))
            .with("certificate", name),
    }

    /// Start to use a root that was prepared by a rotation
    ActivateRoot {} -> Renewal {
        Spec::new("activate-root").answer("renewed").https(Operate, "/cluster/certificates/activate-root"),
        audit "activate-root" => Description::new("activated the prepared root"),
    }

    /// Issue a node certificate again without one of its names
    RemoveCertificateName {
        /// The certificate.
        certificate: String,
        /// The host name or IP address.
        name: String,
    } -> Renewal {
        Spec::new("remove-certificate-name").answer("renewed").https(Operate, "/cluster/certificates/remove-name"),
        audit "remove-certificate-name" => Description::new(format!("removed {name} from the certificate {certificate}"))
            .with("certificate", certificate)
            .with("name", name),
    }

    /// Import an externally issued certificate, and serve it for its host names
    ImportCertificate {
        /// Its name in the list of certificates.
        name: String,
        /// The certificate and its intermediates in PEM format, in any order.
        chain_pem: String,
        /// Its private key in PEM format.
        key_pem: PrivateText,
        /// Root certificates that are not in the chain, in PEM format.
        #[serde(default)]
        roots_pem: String,
    } -> Imported {
        Spec::new("import-certificate").answer("imported").https(Operate, "/cluster/certificates/import"),
        audit "import-certificate" => Description::new(format!("imported the certificate {name}")).with("certificate", name),
    }

    /// Issue a server certificate for the load balancer of a follower group
    IssueBalancerCertificate {
        /// The group.
        group: String,
        /// Days until the certificate expires.
        days: u16,
    } -> BalancerCertificate {
        Spec::new("issue-balancer-certificate").answer("balancer-certificate"),
        audit "issue-balancer-certificate" => Description::new(format!("issued a certificate for the load balancer of {group}"))
            .with("group", group),
    }

    /// Create a CSR for the cluster's intermediate CA
    RequestAuthority {} -> Pem {
        Spec::new("request-authority").answer("requested").https(Operate, "/cluster/certificates/request-ca"),
        audit "request-ca" => Description::new("created a CSR for the cluster's CA"),
    }

    /// Import the intermediate CA that an external CA has signed
    ImportAuthority {
        /// The certificate and its intermediates in PEM format, in any order.
        chain_pem: String,
        /// The root certificate in PEM format, if it is not in the chain.
        #[serde(default)]
        roots_pem: String,
    } -> Imported {
        Spec::new("import-authority").answer("imported").https(Operate, "/cluster/certificates/import-ca"),
        audit "import-ca" => Description::new("imported the cluster's CA"),
    }

    /// Validate and store the intermediate CA that an external CA has signed, without using it yet
    PrepareAuthority {
        /// The certificate and its intermediates in PEM format, in any order.
        chain_pem: String,
        /// The root certificate in PEM format, if it is not in the chain.
        #[serde(default)]
        roots_pem: String,
    } -> Done {
        Spec::new("prepare-authority"),
        audit "prepare-ca" => Description::new("prepared the import of the cluster's CA"),
    }

    /// Remove an imported certificate, or a root that has been replaced
    RemoveCertificate {
        /// Its name.
        name: String,
        /// Its generation; the newest by default.
        generation: Option<u32>,
    } -> Done {
        Spec::new("remove-certificate").https(Operate, "/cluster/certificates/remove"),
        audit "remove-certificate" => Description::new(format!("removed the certificate {name}")).with("certificate", name),
    }

    /// Create a backup, whose data follows the response
    StreamBackup {} -> BackupInfo {
        Spec::new("backup").answer("backup").deadline(Duration::from_mins(30)),
        audit "backup" => Description::new("created a backup of the cluster"),
    }

    /// Export the cluster's own backup key
    ExportBackupKey {} -> ExportedBackupKey {
        Spec::new("export-backup-key").answer("backup-key"),
        audit "export-backup-key" => Description::new("exported the cluster's backup key"),
    }

    /// Create a backup in a node's backup store
    StoreBackup {} -> NewBackup {
        Spec::new("store-backup").answer("stored-backup").https(Operate, "/cluster/backups/create").deadline(Duration::from_hours(24)),
        audit "backup" => Description::new("stored a backup of the cluster"),
    }

    /// List the backups in a node's backup store
    ListBackups {} -> BackupList {
        Spec::new("list-backups").https(Read, "/cluster/backups").scan(),
    }
}
