//! The reasons for which a command is rejected: a code with arguments for each, and its wording.
//!
//! Replies are replicated state, so all members must produce the same bytes. From the feature level
//! [`crate::model::feature_level::REJECTION_CODES`] on, a reply has only the code and its arguments, so the wording can
//! change freely. Below it, a reply has the text after `was`, or else the only text. A golden file fixes both forms.

use std::borrow::Cow;
use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use super::legacy::reword;

/// The code of a reason that has only a text.
const TEXT: &str = "text";

/// Why a command is rejected. It consists of several parts if a cause follows an introduction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    code: Cow<'static, str>,
    arguments: Vec<String>,
}

impl Reason {
    fn new(code: &'static str, arguments: Vec<String>) -> Self {
        Self(vec![Part { code: code.into(), arguments }])
    }

    /// A reason without a code: one from an old entry, or one that never enters the log.
    pub fn from_text(text: impl Into<String>) -> Self {
        Self::new(TEXT, vec![text.into()])
    }

    /// This introduction, followed by a cause or a remedy.
    #[must_use]
    pub fn then(mut self, rest: Self) -> Self {
        self.0.extend(rest.0);
        self
    }

    /// Whether it has a part with this code.
    pub fn is(&self, code: &str) -> bool {
        self.0.iter().any(|part| part.code == code)
    }

    pub(super) fn has_code(&self) -> bool {
        !matches!(&*self.0, [part] if part.code == TEXT)
    }

    /// The text that a reply has below the feature level of codes.
    pub fn stored_text(&self) -> String {
        self.0.iter().map(|part| part.text(true)).collect()
    }
}

impl Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| f.write_str(&part.text(false)))
    }
}

impl From<Reason> for String {
    fn from(reason: Reason) -> Self {
        reason.to_string()
    }
}

macro_rules! reasons {
    ($($code:ident($($argument:ident),*) => $text:literal $(, was $stored:literal)?;)*) => {
        $(
            #[doc = concat!("`", $text, "`")]
            pub fn $code($($argument: impl Display),*) -> Reason {
                Reason::new(stringify!($code), vec![$($argument.to_string()),*])
            }
        )*

        /// Every reason, with the positions of its arguments as their values.
        pub fn samples() -> Vec<(&'static str, Reason)> {
            let sample = |code, names: &[&str]| {
                let arguments = (0..names.len()).map(|position| format!("<{position}>"));
                (code, Reason::new(code, arguments.collect()))
            };
            vec![$(sample(stringify!($code), &[$(stringify!($argument)),*])),*]
        }

        impl Part {
            fn text(&self, as_stored: bool) -> String {
                match (&*self.code, &*self.arguments) {
                    $(
                        (stringify!($code), [$($argument),*]) => {
                            $(if as_stored { return format!($stored); })?
                            format!($text)
                        }
                    )*
                    (TEXT, [text]) if as_stored => text.clone(),
                    (TEXT, [text]) => reword(text),
                    (code, arguments) => format!("{code} {arguments:?}"),
                }
            }
        }
    };
}

reasons! {
    // Commands
    no_journal() => "the cluster has no journal yet";
    nested_twice() => "commands are nested twice";
    too_many_resealed(count, max) =>
        "cannot re-encrypt {count} values in one command; the maximum is {max}", was
        "{count} values to seal anew: at most {max} go at once";
    operator_only(role, what) =>
        "{role} may not {what}: this operation is restricted to the operator", was
        "{role} may not {what}: only the operator may";
    level_not_higher(present, level) =>
        "the feature level is {present} and cannot be lowered to {level}", was
        "the feature level is {present} already: it never falls to {level}";
    entry_in_future(before, index) => "entry {before} is yet to come, at {index}";
    unreadable_reply(error) => "cannot decode the stored reply: {error}";
    stage_lost() => "the change was interrupted before its commit, and has no effect; try again";
    malformed_stage() => "the parts of the staged change do not form a valid command";
    stages_full(max) =>
        "the large changes that are in progress exceed {max} MiB; try again when they have finished";

    // Policies and secrets
    not_a_policy(policy) => "{policy} is not a policy";
    malformed_plan() => "malformed plan: ";
    plan_without_privilege() => "a plan that needs no privilege";
    cannot_hold_credentials(role) => "{role} cannot hold credentials";
    load_changes_password(role) => "a policy load cannot change the password of {role}", was
        "no load changes the password of {role}";
    load_sets_value(resource) => "a policy load cannot set the value of {resource}", was
        "no load sets the value of {resource}";
    set_twice(resource) => "{resource} is set twice";
    not_a_policy_change() => "not a change that a load makes";
    not_an_api_change() => "not a change that the API makes";
    other_account(about, policy) => "{about} is not in the same account as {policy}", was
        "{about} is of another account than {policy}";
    issuer_of_other_account(key) => "{key} belongs to another account", was
        "{key} is of another account";
    not_declared_by(about, policy) => "a row of {about} is not marked as declared by {policy}";
    cannot_be_role(about) => "{about} cannot be a role";
    folder_is_no_record(folder) => "{folder} is a folder, which can only be the resource of a permit";
    folder_below_level(level) =>
        "folder permits require feature level {level}; upgrade all members of the cluster first";
    folder_path_invalid(folder) => "{folder} has an empty, '.' or '..' segment";
    folder_outside_branch(folder, policy) => "{folder} is outside the branch {policy}";
    part_of_account(about) => "{about} cannot be changed while its account exists", was
        "{about} stays as it is while its account does";
    cannot_hold_secret(resource) => "{resource} cannot hold a secret";
    version_not_greater(version, resource) =>
        "version {version} is not greater than the current version of {resource}";
    not_a_variable(resource) => "{resource} is not a variable";
    set_during_rotation(resource) => "{resource} was modified during the rotation", was
        "{resource} has been set since";
    value_unchanged(resource) => "{resource} already has that value", was
        "{resource} has that value already";
    not_a_user(role) => "{role} is not a user";
    own_user() => "you cannot make this change to your own user; ask another administrator";
    admin_user() => "this change cannot be made to admin; to regain access, run `conclave account reset-admin` on a voter";
    user_disabled(user) => "{user} is disabled; enable the user first";
    host_disabled(host) => "{host} is disabled; ask an administrator to enable it, or enroll with another ID";
    credentials_changed(role) =>
        "the credentials of {role} have changed since it was created, so an API key cannot be imported; rotate its key instead";
    key_imported_before(role) =>
        "this API key of {role} was imported before, and has been revoked since; rotate the role's key to get a new one";
    user_has_password(user) =>
        "{user} already has a password; to replace it, run `conclave user invite` with --reset-password";
    factor_name_too_long(bytes_max) => "the name of the factor is too long; use at most {bytes_max} bytes";
    admin_requirement() => "only admin itself can add admin to conjur/mfa/required, and it must set a password first";
    admission_without_consent(role, webservice) =>
        "this change would let those who configure {webservice} log in as {role}, which you do not control; \
         ask an administrator to make this grant, for example in the root policy";
    annotation_without_consent(name, webservice, policy) =>
        "setting {name} on {webservice} requires the update privilege on the policy {policy}; \
         ask someone who has it to make this change";
    created_user_unbound(user, webservice) => "{webservice} has created {user}, who could not log in without its binding; rebind, disable or delete the user instead";
    held_back(role) => "{role} is held back since a restore; if its name has not been reused, run `conclave authenticator confirm`";
    not_bound(role, webservice) => "{role} is not bound to an entry of {webservice}; `conclave authenticator bindings` lists the roles that are";
    factor_enrolled() => "this factor is already enrolled";
    too_many_factors(count_max) => "a user can have at most {count_max} second factors; remove one first";
    totp_blocked() => "one-time passwords are blocked for 15 minutes after too many wrong codes; try again later, or use a passkey";
    totp_code_used() => "this code has already been used; wait for the next one";
    not_requestable(group) => "{group} cannot be requested; its owner must set the annotation access/max-ttl";
    unknown_access_annotation(group, name) => "{group} has the unknown annotation {name}; its owner must use only access/max-ttl and access/approvals";
    invalid_max_ttl(group, value) => "the annotation access/max-ttl of {group} is '{value}'; its owner must set a duration, such as PT4H";
    invalid_approvals(group, value, max) => "the annotation access/approvals of {group} is '{value}'; its owner must set a number from 0 to {max}";
    invalid_temporary_member(role) => "{role} cannot be a temporary member; specify an enabled user or host of the same account";
    invalid_access_ttl(seconds, max) => "'ttl' is {seconds} seconds; specify from 1 second to {max}";
    access_ttl_too_long(ttl, group, max) => "'ttl' is {ttl}, but {group} can be requested for at most {max}";
    reason_missing() => "'reason' is empty; say why you need the access";
    reason_too_long(bytes, max) => "'reason' has {bytes} bytes; use at most {max}";
    too_many_pending_requests(max) => "a role can have at most {max} pending requests; withdraw one with `conclave request end`";
    no_webhook(group) => "{group} has no webhook; add one with `conclave request webhook create`";
    no_such_request(id) => "the request {id} does not exist or is not visible to you";
    request_not_pending(status) => "the request is no longer pending; its status is {status}";
    requester_not_permitted(role) => "{role} may no longer request this group; deny the request";
    own_request() => "you cannot approve your own request; ask another approver";
    approver_is_no_user() => "only an enabled user can approve a request";
    approver_is_temporary(group) => "you hold approve on {group} only through a temporary membership; ask a permanent approver";
    approver_is_not_independent(one, other) =>
        "this approval does not count, because {one} can obtain the credentials of {other}, has issued them, or \
         configures an authenticator that can log in that role; ask another approver. To replace issued credentials, another \
         administrator must reset the password, or rotate the API key if there is no password";
    approvers_are_related(one, other) =>
        "{one} and {other} count as one approver, because one can obtain the credentials of the other, has issued them, or \
         configures an authenticator that can log in the other; ask another approver. To replace issued credentials, another \
         administrator must reset the password, or rotate the API key if there is no password";
    approver_has_left(role) => "{role} no longer has an active entry in the directory; ask another approver";
    requester_has_left(role) => "{role} no longer has an active entry in the directory; deny the request";
    not_a_webservice(webservice) => "{webservice} is not a webservice";
    invalid_kind(kind) => "Invalid resource kind: {kind}";
    tokens_expired() => "the token expiration must be in the future", was
        "the tokens would be expired at once";
    tokens_without_uses() => "tokens must allow at least one use", was
        "the tokens would be used up at once";
    token_not_found() => "no such token";
    invalid_host_id(id) => "Invalid id: {id}";
    privileged_annotation(name, factory, list) =>
        "a host cannot give itself the annotation {name:?}, because it grants access; omit it, or \
         ask the owner of {factory} to add it to the factory's annotation {list}";
    malformed_annotation(name, value) =>
        "the annotation {name:?} is {value:?}; omit it, or specify a valid value";
    trash_is_internal() => "only a node can maintain the trash";
    trash_too_large(max) =>
        "the change deletes more than {max} MiB of secret values; delete them in several steps, \
         or destroy them first";
    not_a_change(entry) => "entry {entry} is not a policy change in this account";
    too_many_keys(max) => "a path can have at most {max} keys; use several paths";
    kv_version_not_greater(current, number) =>
        "as_version must be greater than the current version, {current}; got {number}";
    check_and_set_required() => "check-and-set parameter required for this call";
    too_many_versions(count, max) => "max_versions must be a number from 0 to {max}, got {count}";
    versions_not_deletable() =>
        "this mount does not delete single versions; add the annotation kv/deletion: vault to its \
         policy";
    metadata_too_large(bytes, max) => "custom_metadata has {bytes} bytes; the maximum is {max}";
    invalid_key(shown, max) =>
        "the key \"{shown}\" is not valid; use a name of 1 to {max} bytes without \"/\"";
    path_is_dynamic() =>
        "keys cannot be added or removed in a path that is used for dynamic secrets; change the \
         policy instead";
    path_is_certificate() =>
        "keys cannot be added or removed in a path that is used for a declared certificate; \
         change the policy instead";
    path_is_rotated() =>
        "keys cannot be added or removed in a path that is used for a rotated password; change \
         the policy instead";
    path_has_settings() =>
        "secrets cannot be added or deleted below conjur/, which contains the server's settings; \
         change the policy instead";
    variable_of_ca(variable) =>
        "{variable} is named in the annotations of a CA, so adding it requires the update \
         privilege on that CA; use another name";

    // Writes to folders
    writes_to_folders_unavailable() =>
        "writing to a folder is not supported by every member; finish the upgrade of the cluster";
    too_many_secrets(count, max) =>
        "the change has {count} secrets; the maximum is {max}, so split it into several changes";
    invalid_secret_name(shown, max) =>
        "the name \"{shown}\" is not valid; each part between slashes must have 1 to {max} bytes, \
         and cannot be \".\" or \"..\"";
    secret_id_too_long(shown, bytes, segments) =>
        "the ID of \"{shown}\" would have more than {bytes} bytes or {segments} segments; use a \
         shorter path";
    variable_is_managed(variable, annotation) =>
        "{variable} cannot be moved, because Conclave manages it through the annotation \
         {annotation}; declare it under the new ID instead";
    variable_is_used_by_ca(variable, ca) =>
        "{variable} cannot be moved, because the CA {ca} reads it; copy it, and change the \
         annotation of the CA instead";
    move_too_large(max) =>
        "the move would change more than {max} permits and other records; move fewer secrets at \
         a time";
    move_outside_source(variable, source) => "{variable} is not a secret of {source}";
    move_into_itself(source) =>
        "{source} cannot be moved into itself; specify a destination outside it";
    description_of_existing(name) =>
        "the change does not add the secret \"{name}\", so it cannot describe it; remove the \
         description";
    variable_is_declared(variable, policy) =>
        "{variable} is declared in the policy {policy}; delete it from that policy instead";

    // Leases
    about_variable(variable) => "{variable}: ";
    too_many_leases(count, max) => "the command has {count} leases; the maximum is {max}";
    lease_annotation(name) => "the annotation '{name}' ";
    has_value(value) => "is '{value}'; specify ";
    is_missing() => "is missing; specify ";
    is_unsupported(known) => "is not supported for databases; use one of {known}";
    a_boolean() => "'true' or 'false'";
    an_engine() => "'postgresql' or 'mysql'";
    database_roles() => "the database roles that the issuer may grant";
    an_issuer() => "an existing database issuer";
    a_listed_role() => "a role that is listed in the issuer's 'issuer/roles'";
    a_number(unit, min, max) => "a number of {unit} from {min} to {max}";

    // Members and sites
    followers_only() => "the seed service issues seeds for followers only";
    join_token_expired_at_once() => "the join token expiration must be in the future", was
        "the join token would be expired at once";
    too_many_ranges(found, max) => "the seed has {found} address ranges: {max} are allowed";
    join_token_required() => "only the first member of a cluster needs none";
    join_token_unknown() => "unknown or already used";
    join_token_expired() => "expired";
    join_token_for_node(name) => "issued for the node \"{name}\"";
    join_token_for_voter() => "issued for a voter";
    join_token_for_follower() => "issued for a follower";
    join_token_for_ranges(ranges, from) => "issued for {ranges}, but the request came from {from}", was
        "issued for {ranges}, and this is {from}";
    member_without_name() => "a member needs a name";
    unknown_node(node) => "no member has node ID {node}", was
        "no member has node id {node}";
    last_voter(node) => "node {node} is the last voter and cannot be removed";
    follower_alone(name) => "{name} is a follower and cannot be the only member", was
        "{name} would be alone, and a follower cannot be";
    site_required(sites) => "the cluster has sites ({sites}); specify the voter's site with --site";
    follower_with_site() => "a follower does not belong to a site; omit --site";
    seed_without_site() => "the seed has no site; create a new seed with --site";
    last_voter_of_site(node, site) =>
        "node {node} is the last voter of the active site {site}; run `conclave site switch` \
         first";
    sites_cannot_be_renamed(sites) =>
        "the cluster already has two sites ({sites}); they cannot be renamed";
    unknown_site(site, sites) => "the site {site} does not exist; specify one of: {sites}";
    site_lease_out_of_range(lease_s, min, max) =>
        "a site lease of {lease_s} s is out of range; specify {min} to {max} seconds, or 0 to \
         disable it";
    no_passive_site() =>
        "the cluster has no passive site; add one before you enable the site lease";
    invalid_site_name(name, max) =>
        "invalid site name \"{name}\"; use 1 to {max} lowercase letters, digits and hyphens, \
         starting with a letter or digit";
    third_site(site, sites) => "{site} would be a third site; specify one of: {sites}";
    no_sites() => "the cluster has no sites; name the first one with `conclave site name NAME`";

    // The audit chain and keys
    audit_batch_too_large(records, bytes, batch_records_max, batch_bytes_max) =>
        "an audit batch of {records} records and {bytes} bytes: at most {batch_records_max} \
         records and {batch_bytes_max} bytes go at once";
    batch_of_stranger(node) => "node {node} is not a member", was
        "node {node} is no member";
    records_of_stranger(node) => "node {node} is not a member";
    audit_numbers_overflow() => "an audit batch with impossible numbers";
    audit_number_zero() => "audit records are numbered from 1";
    audit_key_replaced() => "the audit key has been replaced";
    checkpoint_out_of_range(number, last, checkpointed) =>
        "a checkpoint at record {number} of a chain that ends at {last} and has one at \
         {checkpointed}";
    trim_out_of_range(oldest, last, checkpointed, first) =>
        "an audit chain of the records {oldest} to {last}, checkpoint at {checkpointed}, cannot \
         begin at {first}";
    changed_concurrently(what) =>
        "the cluster's {what} were changed concurrently; run the command again";

    // The cluster's certificates
    certificate_inactive(key) => "{key} is not active", was
        "{key} is not in force";
    certificate_count(count) => "{count} certificates at once";
    generation_gap(key, newest) => "{key} does not follow generation {newest}";
    no_issuer(key) => "{key} has no issuer";
    issuer_inactive(key, issuer) => "{key} is signed by {issuer}, which is not active", was
        "{key} is signed by {issuer}, which is not in force";
    empty_validity(key) => "{key} has an empty validity period", was
        "{key} has no life";
    unknown_certificate(key) => "there is no certificate {key}";
    certificate_in_use(key) => "{key} is in use";
    still_signed_by(issued, key) => "{issued} is still signed by {key}";

    // Certificates for services
    cluster_only(role) => "{role} cannot perform this internal cluster operation", was
        "{role} may not do this: only the cluster may";
    certificate_out_of_bounds() =>
        "the certificate is valid for longer than its root, or too large";
    invalid_identifier(max) => "identifier is empty, longer than {max} bytes, or contains NUL";
    incomplete_intention() => "an intention requires a source and a destination service", was
        "an intention needs the names of two services";
    too_many_roots(ca, max) =>
        "the CA {ca} has {max} roots, which is the limit: wait until the certificates of the old \
         roots have expired", was
        "the CA {ca} has {max} roots, which is the limit: wait until certificates of the old ones \
         have ended";
    invalid_root() => "the root is too large, or has expired";
    unknown_account(account) => "there is no account {account}";
    no_root(ca) => "the CA {ca} has no root";
    root_is_active() => "the active root cannot be removed";
    root_has_certificates() => "certificates of this root are still valid";
    already_revoked(serial) => "the certificate {serial} is already revoked";
    invalid_revocation_reason(reason) => "{reason} is not a valid revocation reason", was
        "{reason} is no reason to revoke a certificate";
    too_many_acme_accounts(host, max) =>
        "{host} has {max} ACME bindings and accounts, which is the limit: delete and recreate the \
         host, and configure its clients to reuse their accounts", was
        "{host} has {max} ACME bindings and accounts: declare the host anew, and let its clients \
         keep their accounts";
    account_key_in_use() =>
        "the key is already used by a certificate: generate a separate account key", was
        "the key is that of a certificate: make one for the account alone";
    order_size(max) => "an order must have 1 to {max} names", was
        "an order has 1 to {max} names";
    other_ca() => "the certificate belongs to another CA", was
        "the certificate is of another CA";
    ca_in_use(ca) => "the CA {ca} is still in use", was
        "the CA {ca} is still used";
    hosts_only() => "certificates can be issued only to hosts", was
        "only hosts get certificates";
    names_differ_from_host() => "the requested names do not match the host", was
        "these are not the names of the host";
    needs_acme(profile) => "names of the profile {profile} require ACME domain validation", was
        "names of the profile {profile} must be proven by ACME";
    key_compromised() =>
        "a certificate with this key was revoked for key compromise: generate a new key", was
        "a certificate of this key was revoked as stolen: make a new key";
    key_in_use() => "the key is already in use: generate a new key", was
        "the key is used by somebody else: make a new one";
    no_names() => "a certificate requires at least one name", was
        "a certificate needs a name";
    name_reserved(name) => "subject alternate name {name} belongs to the cluster itself";
    name_not_allowed_by_ca(name) => "subject alternate name {name} is not allowed by this CA", was
        "subject alternate name {name} is not one that this CA signs";
    name_not_allowed_by_profile(name, profile) =>
        "subject alternate name {name} not allowed by this role: {profile}";
    names_differ_from_order() => "the requested names do not match the order", was
        "the names are not those of the order";
    usage_not_allowed(profile) => "the profile {profile} does not allow this usage";
    versions_too_far_apart(variable, max) =>
        "{variable} is more than {max} versions behind the certificate's other variables: remove \
         all variables of this certificate from policy, then declare them again", was
        "{variable} is more than {max} versions behind the variables beside it: remove all \
         variables of this certificate from policy, then declare them again";
    invalid_name(text) => "{text} is not a valid name", was
        "{text} is no name";

    // Secret IDs
    too_many_secret_ids(host, count, max) =>
        "{host} would have {count} secret IDs, and the limit is {max}: revoke those that have \
         expired or are no longer used";

    // The annotations of a CA
    ca_annotation(name, value) => "the annotation {name} is {value:?}: ";
    specify_duration() => "specify a duration such as P90D or PT1H, up to 100 years", was
        "write a duration such as P90D or PT1H, 100 years at most";
    specify_flag() => "specify true or false", was
        "write true or false";
    specify_ca_key() => "specify ec-p256, ec-p384 or rsa-3072", was
        "write ec-p256, ec-p384 or rsa-3072";
    specify_domain() =>
        "specify a name such as db.example.com, or .example.com for all its subdomains", was
        "write a name such as db.example.com, or .example.com for all below it";
    specify_signer() => "specify outside, or remove the annotation", was
        "write outside, or omit it";
    specify_root() => "specify own or shared", was
        "write own or shared";
    specify_url() => "specify an http:// URL", was
        "write a URL with http://";
    remove_own_root() => "remove it, because this CA is signed by a CA outside the cluster";
    ca_variable_missing(missing) =>
        "the annotation {missing} is missing: specify both the private key variable and the \
         certificate chain variable, or neither", was
        "the annotation {missing} is missing: name the variables with the key and with the chain, \
         or neither";
    specify_usage() => "specify server, client or both", was
        "write server, client or both";
    specify_challenges() => "specify none, or one or more of http-01, dns-01 and tls-alpn-01", was
        "write none, or some of http-01, dns-01 and tls-alpn-01";
    specify_networks() => "specify IP addresses or CIDR ranges such as 10.0.0.0/8", was
        "write addresses or networks such as 10.0.0.0/8";
    specify_spiffe_id() =>
        "specify a SPIFFE ID such as spiffe://example.com/app; it may end in /* or contain \
         {{host}}", was
        "write a SPIFFE id such as spiffe://example.com/app; it may end in /*, or have {{host}}";
    specify_keys() =>
        "specify one or more of ec-p256, ec-p384, rsa-2048, rsa-3072, rsa-4096 and ed25519", was
        "write some of ec-p256, ec-p384, rsa-2048, rsa-3072, rsa-4096 and ed25519";
    host_without_name(host) => "the ID of {host} cannot be converted to a DNS name or SPIFFE ID", was
        "the id of {host} gives neither a DNS name nor a SPIFFE id";
    unreadable_entry(index, detail) =>
        "log entry {index} cannot be read and was skipped: {detail}", was
        "log entry {index} cannot be read and was passed over: {detail}";
}
