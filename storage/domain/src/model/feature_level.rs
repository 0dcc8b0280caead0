//! Feature levels, which let members of different versions work together during an upgrade. Every
//! new command, and every change to how a command is decided, belongs to a level. The state
//! contains the cluster's current level; the leader raises it once all members support the next
//! one.
//!
//! Each constant below is the level from which on its feature applies.
//!
//! A release adds at most one level, which all of its new rules share. To add a feature, add a constant for the level
//! after the last one in [`RELEASED`], make sure that [`NEWEST`] is that level, and name it in the
//! declaration of the command. A constant that only a new command needs can be next to that declaration.
//! If an existing command is to be decided differently, check
//! [`crate::state::State::feature_level`] in `decide`. Commands are proposed only if the cluster
//! has reached their level, so no member ever sees one that it does not know.

use crate::types::folder_scope::Scope;
use crate::types::id::{ResourceId, ResourceKind};

/// The newest level that this version supports.
pub const NEWEST: u32 = 28;

/// The newest level of each release, oldest first. What an entry does at or below these levels never changes.
pub const RELEASED: &[(u32, &str)] =
    &[(3, "before 0.1.0"), (8, "before 0.1.0"), (14, "0.1.0"), (27, "0.2.0"), (28, "0.3.0")];

/// A role can issue join tokens for followers through its account's seed service.
pub const SEED_SERVICE_JOIN_TOKENS: u32 = 1;

/// Nodes send their audit records compressed.
pub const COMPRESSED_AUDIT: u32 = 1;

/// Join tokens can be restricted to address ranges.
pub const JOIN_TOKEN_CIDRS: u32 = 2;

/// Host factory tokens can have a limited number of uses.
pub const LIMITED_USE_TOKENS: u32 = 3;

/// Leaders decode each command before they append it to the log, so a member that cannot decode one
/// is too old and must stop. Below this level leaders did not check, so all members skip entries
/// that they cannot decode.
pub const LEADER_VALIDATES_COMMANDS: u32 = 4;

/// Removing the policy of an issuer of dynamic secrets also removes the issuer.
pub const ISSUERS_DELETED_WITH_POLICIES: u32 = 4;

/// Event history beyond its retention period is deleted.
pub const HISTORY_RETENTION: u32 = 4;

/// Commands can come from users to whom an identity provider has assigned groups.
pub const TOKEN_GROUPS: u32 = 5;

/// A job's change and its audit records are one log entry.
pub const AUDITED_JOBS: u32 = 6;

/// The cluster has certificate authorities for services.
pub const SERVICE_CAS: u32 = 7;

/// Policies declare certificate authorities and certificates, and there is ACME.
pub const CERTIFICATE_SERVICE: u32 = 8;

/// A CA can have its own root, `-` and `_` are the same in the names of `ca/…` annotations, X509-SVIDs are for
/// servers and clients by default, and an authorization of a completed ACME order can be deactivated.
pub const CERTIFICATE_RULES: u32 = 9;

/// The root key and the token-signing keys can be replaced.
pub const KEY_ROTATION: u32 = 10;

/// A secret version can be stored under a given number, so the numbers can have gaps.
pub const IMPORTED_VERSIONS: u32 = 10;

/// Policy changes are recorded and can be undone, values can be destroyed, and the history has no fingerprints.
pub const JOURNAL: u32 = 11;

/// KV paths can be written and have versions, database users are leased, and a rotation can set several variables.
pub const SECRET_DELIVERY: u32 = 12;

/// Voters can be divided into an active and a passive site.
pub const SITES: u32 = 13;

/// Members compact their audit chain into indexed segments, which their snapshots then contain, and the leader groups
/// audit batches.
pub const AUDIT_SEGMENTS: u32 = 14;

/// The state has the time by which data is deleted.
pub const RETENTION_TIME: u32 = 15;

/// Replies have the code of a rejection and its arguments, instead of its text.
pub const REJECTION_CODES: u32 = 16;

/// The state has the cluster's settings, and members can change their addresses.
pub const CLUSTER_SETTINGS: u32 = 16;

/// Credentials and the journal refer to the incarnation of a name, derived credentials end with their source, and an
/// undo follows the rules of a load.
pub const REVOCATION: u32 = 17;

/// A permit can apply to a folder, and secrets can be added to a folder without a policy load. Older members cannot
/// decode the ID of a folder.
pub const FOLDERS: u32 = 18;

/// KV versions can be deleted and restored as in Vault, hosts can have secret IDs, and folders can have a scope.
pub const VAULT_MIGRATION: u32 = 19;

/// The passwords of leases contain symbols, and those of MySQL rotations may. Older members cannot derive them.
pub const PARTNERS: u32 = 20;

/// The state has the certificates of load balancers.
pub const BALANCER_CERTIFICATES: u32 = 21;

/// The state records the revocation of logins, and the credentials from a login contain its epoch.
pub const LOGIN_EPOCHS: u32 = 22;

/// The state records the rotations whose passwords were rejected, so that a new leader does not repeat them.
pub const REJECTED_ROTATIONS: u32 = 22;

/// The state has a set of recovery shares, to which members encrypt their master keys and their backups.
pub const RECOVERY_SHARES: u32 = 23;

/// Users can be invited and disabled, and disabling a role in any way ends its tokens and sessions for good.
pub const DISABLED_USERS: u32 = 24;

/// Users can have second factors, and tokens record whether one was presented.
pub const SECOND_FACTORS: u32 = 25;

/// Memberships can be temporary, and can be requested and approved. An undo skips what another policy has granted again.
pub const TEMPORARY_ACCESS: u32 = 26;

/// A large load, deletion or undo is staged in several entries.
pub const STAGED_CHANGES: u32 = 27;

/// Members keep a running digest of what the entries write, which the leader compares.
pub const STATE_DIGEST: u32 = 28;

/// The table of annotations decides which ones an enrolling host needs its factory's permission for, and their values
/// must be valid.
pub const DECLARED_ANNOTATIONS: u32 = 28;

/// An undo that removes a host leaves none of its secret IDs behind.
pub const SECRET_IDS_END_WITH_HOST: u32 = 28;

/// Roles are bound to their entries in directories and providers, an authenticator admits a role only with consent, and
/// whoever issues a credential or configures an authenticator counts as controlling its roles.
pub const IDENTITIES: u32 = 28;

/// A plan is stale only if something that it has read has changed.
pub const READ_SETS: u32 = 28;

/// An undo treats a user that was declared again like any other new user.
pub const UNDO_BY_INCARNATION: u32 = 28;

/// Hosts can be disabled like users, and a disabled host cannot enroll again.
pub const DISABLED_HOSTS: u32 = 28;

/// Members know the messages that save round trips and bandwidth. No decision depends on this.
pub const DISTANT_MEMBERS: u32 = 28;

/// The state records how far the cluster's collector has received the audit chain.
pub const AUDIT_COLLECTOR: u32 = 28;

/// A denial can have a reason, and a group can have a webhook for its requests.
pub const NOTIFICATIONS: u32 = 28;

/// The privileges on the policy that has declared a role also allow changing its members through the API.
pub const MEMBERS_BY_DECLARING_POLICY: u32 = 28;

/// Members move audit segments into files, which snapshots and the state hash do not include.
pub const SEALED_SEGMENTS: u32 = 28;

/// Every write to a folder is a change that can be undone, and secrets can be moved.
pub const SECRET_CHANGES: u32 = 28;

/// Any Vault token can be extended, and a path that no privilege covers is forbidden.
pub const VAULT_SEMANTICS: u32 = 28;

/// An import can create enrolled hosts, and set the API keys that roles have on another server.
pub const CONJUR_MIGRATION: u32 = 28;

/// Edges can be added.
pub const EDGES: u32 = 28;

/// The feature level from which a role can be disabled and enabled.
pub fn of_disabling(role: &ResourceId) -> u32 {
    if role.kind() == ResourceKind::Host { DISABLED_HOSTS } else { DISABLED_USERS }
}

/// The feature level from which a resource can have permits.
pub fn of_permit_on(resource: &ResourceId) -> u32 {
    if resource.kind() != ResourceKind::Folder {
        0
    } else if resource.scope() == Scope::Whole {
        FOLDERS
    } else {
        VAULT_MIGRATION
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::command::{Actor, Command, Envelope};
    use crate::model::records::RequestId;
    use crate::types::id::Id;
    use crate::types::time::Timestamp;

    fn required_level_of(body: Command) -> u32 {
        let (request_id, at) = (RequestId([0; 16]), Timestamp(0));
        Envelope { request_id, actor: Actor::Node, at, client_ip: String::new(), body }
            .required_level()
    }

    #[test]
    fn release_adds_at_most_one_level() {
        assert!(RELEASED.is_sorted_by_key(|(level, _)| level));
        let &(last, version) = RELEASED.last().unwrap();
        let next = last + 1;
        assert!((last..=next).contains(&NEWEST), "all rules since {version} share level {next}");
    }

    #[test]
    fn command_requires_only_the_feature_level_that_introduced_it() {
        let resource: Id = "demo:variable:x".parse().unwrap();
        let expire = || Command::ExpireSecret { resource: resource.clone() };
        assert_eq!(required_level_of(expire()), 0);
        assert_eq!(required_level_of(Command::ForgetHistory { before: 1 }), HISTORY_RETENTION);
        let of_member = expire().with_claims(vec![resource.clone()], None);
        assert_eq!(required_level_of(of_member), TOKEN_GROUPS);
        let of_incarnation = expire().with_claims(Vec::new(), Some(Timestamp(1)));
        assert_eq!(required_level_of(of_incarnation), REVOCATION);
        let command = Box::new(expire());
        let audited = Command::WithAudit { node: 1, records: Vec::new(), command };
        assert_eq!(required_level_of(audited), AUDITED_JOBS);
    }
}
