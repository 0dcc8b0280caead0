//! Preserves, as annotations, what the clients of existing authenticators may rely on when a cluster reaches
//! [`IDENTITIES`](crate::model::feature_level::IDENTITIES). No policy declares them, so replacing one keeps them.

use std::collections::{BTreeMap, BTreeSet};

use super::consent::mfa_policies;
use super::identity::{changed, is_imported, ldap_branch, setting};
use super::login_revocation::is_enabled;
use crate::access::admission::{AUTHENTICATE, authenticator_type, authenticators, grantees};
use crate::access::governance::{delegates, outsider, policies_of};
use crate::access::rbac::{admin_role, governing_policy, permitted_roles};
use crate::model::annotation as names;
use crate::model::event::Event;
use crate::model::identity::Binding;
use crate::model::records::Annotation;
use crate::state::State;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};

/// Each annotation that the upgrade can set to relax a rule, with the value that restores the rule.
pub const EXCEPTIONS: [(&str, &str); 8] = [
    (names::AUTHN_ADMIT_OWNERS, ""),
    (names::AUTHN_REQUIRE_CONSENT, "true"),
    (names::LDAP_GROUP_MATCHING, "id"),
    (names::LDAP_ON_OUTAGE, "deny"),
    (names::LDAP_SHADOW_EXPIRE, "enforce"),
    (names::LDAP_UNBOUND_USERS, "directory"),
    (names::OIDC_ID_CLAIM, ""),
    (names::SYNC_SHADOW_EXPIRE, "enforce"),
];
const SYNC_PROFILES: &str = "conjur/ldap-sync/";

/// The [`EXCEPTIONS`] of an authenticator or a profile that no policy has confirmed or changed since the upgrade.
pub fn unreviewed_exceptions(
    state: &State,
    webservice: &ResourceId,
) -> Vec<(&'static str, &'static str)> {
    let is_unreviewed = |name: &str, strict: &str| {
        state.annotation(webservice, name).is_some_and(|one| {
            one.policy.is_none()
                && (one.value != strict
                    || name == names::AUTHN_REQUIRE_CONSENT
                        && has_unconfirmed_trust(state, webservice))
        })
    };
    EXCEPTIONS.into_iter().filter(|(name, strict)| is_unreviewed(name, strict)).collect()
}

/// The webservices of an account's LDAP Sync profiles.
pub fn sync_profiles<'a>(
    state: &'a State,
    account: &AccountName,
) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
    state.ids_with_prefix(account, ResourceKind::Webservice, SYNC_PROFILES)
}

/// The roles that were admitted to a delegated authenticator in a policy that does not govern them.
pub fn unconfirmed_admissions(state: &State, webservice: &ResourceId) -> BTreeSet<RoleId> {
    let delegates = delegates(state, webservice);
    if delegates.is_empty() {
        return BTreeSet::new();
    }
    let permits =
        state.permissions(webservice).into_iter().filter(|(key, _)| key.privilege == AUTHENTICATE);
    let grants = grantees(state, webservice)
        .into_iter()
        .flat_map(|role| state.members(role))
        .filter(|(key, _)| !key.ownership);
    let grants = grants
        .map(|(key, row)| (key.member, row.policy.or_else(|| governing_policy(state, &key.role))));
    let unconfirmed =
        permits.map(|(key, row)| (key.role, row.policy)).chain(grants).filter(|(role, policy)| {
            let is_enrolled = state.resource(role).is_some_and(|one| {
                one.owner.kind() == ResourceKind::HostFactory
                    && policy
                        .as_ref()
                        .is_some_and(|policy| policies_of(state, &one.owner).contains(policy))
            });
            !is_enrolled
                && policy.as_ref().is_none_or(|policy| !policies_of(state, role).contains(policy))
                && outsider(state, &delegates, role).is_some()
        });
    unconfirmed.map(|(role, _)| role).collect()
}

/// Whether a delegated authenticator is trusted by a policy that does not govern second factors.
pub fn has_unconfirmed_trust(state: &State, webservice: &ResourceId) -> bool {
    let trust = state.annotation(webservice, names::MFA_TRUSTED).filter(|one| one.value == "true");
    trust.is_some_and(|one| {
        one.policy
            .as_ref()
            .is_none_or(|policy| !mfa_policies(state, webservice.account()).contains(policy))
    }) && !delegates(state, webservice).is_empty()
}

pub(super) fn events(state: &State) -> Vec<Event> {
    let (mut events, mut directories) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for webservice in state.accounts().flat_map(|(account, _)| authenticators(state, account)) {
        let is_ldap = authenticator_type(webservice) == Some("authn-ldap");
        let has = |name| setting(state, webservice, name).is_some();
        // For trust alone, the annotation relaxes nothing, and only asks for a review.
        let consent = (!unconfirmed_admissions(state, webservice).is_empty())
            .then_some("false")
            .or(has_unconfirmed_trust(state, webservice).then_some("true"));
        let owners = exposed_owners(state, webservice).join("\n");
        // Until now these names had no effect, so anybody could set them.
        let values = [
            (names::AUTHN_ADMIT_OWNERS, (!owners.is_empty()).then_some(owners.as_str())),
            (names::AUTHN_REQUIRE_CONSENT, consent),
            (
                names::LDAP_GROUP_MATCHING,
                (is_ldap && has(names::LDAP_GROUP_BASE_DN)).then_some("name"),
            ),
            (
                names::LDAP_ID_ATTRIBUTE,
                (is_ldap && is_synced_from_elsewhere(state, webservice)).then_some("auto"),
            ),
            (
                names::LDAP_ON_OUTAGE,
                (is_ldap && !has(names::LDAP_API_KEY_RECHECK)).then_some("allow"),
            ),
            (names::LDAP_SHADOW_EXPIRE, is_ldap.then_some("ignore")),
            (names::LDAP_UNBOUND_USERS, is_ldap.then_some("local")),
            (names::OIDC_CREATE_USERS_IN, None),
            (names::OIDC_ID_CLAIM, may_have_pairwise_subjects(state, webservice).then_some("auto")),
        ];
        // These two add no access, and a company may need them from the first login on.
        let is_kept = |name| [names::LDAP_ID_ATTRIBUTE, names::OIDC_ID_CLAIM].contains(&name);
        for (name, value) in values
            .into_iter()
            .filter(|&(name, value)| if has(name) { !is_kept(name) } else { value.is_some() })
        {
            let (resource, name) = (webservice.clone(), name.to_owned());
            events.push(match value.map(str::to_owned) {
                Some(value) => Event::AnnotationSet {
                    resource,
                    name,
                    annotation: Annotation { value, policy: None },
                },
                None => Event::AnnotationRemoved { resource, name },
            });
        }
        if is_ldap && is_enabled(state, webservice) {
            let imported = grantees(state, webservice).into_iter().filter(|role| {
                role.kind() == ResourceKind::User && is_imported(state, webservice, role)
            });
            for user in imported {
                directories.entry(user).or_default().push(webservice);
            }
        }
    }
    for profile in state.accounts().flat_map(|(account, _)| sync_profiles(state, account)) {
        events.push(Event::AnnotationSet {
            resource: profile.clone(),
            name: names::SYNC_SHADOW_EXPIRE.to_owned(),
            annotation: Annotation { value: "ignore".to_owned(), policy: None },
        });
    }
    // Their keys must end if they leave the login group before their next login. Of several directories, only a login can
    // tell which one has the user.
    for (user, services) in directories {
        if let [webservice] = services[..] {
            events.push(changed(user, webservice, Some(Binding::default())));
        }
    }
    events
}

/// The logins of the roles that ownership no longer admits.
fn exposed_owners(state: &State, webservice: &ResourceId) -> Vec<String> {
    let (delegates, granted) = (delegates(state, webservice), grantees(state, webservice));
    let owners = permitted_roles(state, AUTHENTICATE, webservice).into_iter().filter(|role| {
        role.kind().has_credentials()
            && role.account() == webservice.account()
            && *role != admin_role(role.account())
            && !granted.contains(role)
            && outsider(state, &delegates, role).is_some()
    });
    owners.map(|role| role.to_login()).filter(|login| !login.contains(['\n', '\r'])).collect()
}

/// A provider can give a person another subject at each of its clients.
fn may_have_pairwise_subjects(state: &State, webservice: &ResourceId) -> bool {
    let is_oidc = |id: &ResourceId| authenticator_type(id) == Some("authn-oidc");
    is_oidc(webservice)
        && authenticators(state, webservice.account())
            .any(|other| other != webservice && is_oidc(other))
}

/// Whether a profile imports the authenticator's users from other servers, whose stable IDs may differ.
fn is_synced_from_elsewhere(state: &State, webservice: &ResourceId) -> bool {
    let servers = |id: &ResourceId, settings: [&str; 2]| -> BTreeSet<String> {
        settings
            .into_iter()
            .filter_map(|name| setting(state, id, name))
            .flat_map(names::value::words)
            .map(str::to_ascii_lowercase)
            .collect()
    };
    let own = servers(webservice, [names::LDAP_URI, names::LDAP_HOST]);
    sync_profiles(state, webservice.account()).any(|profile| {
        let branch = setting(state, profile, names::SYNC_BRANCH)
            .or(profile.identifier().strip_prefix("conjur/"));
        branch == Some(ldap_branch(state, webservice))
            && own.is_disjoint(&servers(profile, [names::SYNC_URI, names::SYNC_HOST]))
    })
}
