//! Advises reviewing what an upgrade or a restore has done to authenticators and LDAP Sync profiles.

use conclave_domain::access::admission::authenticators;
use conclave_domain::rules::identity_upgrade::{sync_profiles, unreviewed_exceptions};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId};

use crate::admin::health::Advice;

const NAMED_MAX: usize = 10;

struct Topic {
    code: &'static str,
    finding: &'static str,
    remedy: &'static str,
}

const REVIEW: &str =
    "Run `conclave authenticator bindings AUTHENTICATOR` for each, and follow its notes.";
const EXCEPTIONS: Topic = Topic {
    code: "authenticator-exceptions",
    finding: "An upgrade has kept less strict rules for some authenticators",
    remedy: REVIEW,
};
const SYNC_EXCEPTIONS: Topic = Topic {
    code: "ldap-sync-exceptions",
    finding: "An upgrade has set some LDAP Sync profiles to ignore the expiry dates in shadowExpire",
    remedy: "In the policy of each, set ldap-sync/shadow_expire to enforce, or to ignore if the dates are not maintained.",
};
const HOLDS: Topic = Topic {
    code: "logins-held",
    finding: "Since a restore or recovery, some authenticators refuse the users and groups that were not bound yet",
    remedy: REVIEW,
};

/// The webservices outside `only_account` are counted, but not named.
pub(super) fn unreviewed(state: &State, only_account: Option<&AccountName>) -> Vec<Advice> {
    let has_exceptions = |one: &&ResourceId| !unreviewed_exceptions(state, one).is_empty();
    let services = || state.accounts().flat_map(|(account, _)| authenticators(state, account));
    let profiles = state.accounts().flat_map(|(account, _)| sync_profiles(state, account));
    let found: [(Topic, Vec<_>); _] = [
        (EXCEPTIONS, services().filter(has_exceptions).collect()),
        (SYNC_EXCEPTIONS, profiles.filter(has_exceptions).collect()),
        (HOLDS, services().filter(|one| state.roles_held_at(one).next().is_some()).collect()),
    ];
    found.iter().filter_map(|(topic, found)| describe(topic, found, only_account)).collect()
}

fn describe(
    topic: &Topic,
    found: &[&ResourceId],
    only_account: Option<&AccountName>,
) -> Option<Advice> {
    let visible =
        found.iter().filter(|one| only_account.is_none_or(|account| one.account() == account));
    let mut names: Vec<_> = visible
        .take(NAMED_MAX)
        .map(|one| {
            format!(
                "{:.100} (account {})",
                one.identifier().trim_start_matches("conjur/"),
                one.account()
            )
        })
        .collect();
    let others = found.len() - names.len();
    names.extend((others > 0).then(|| format!("{others} not shown")));
    (!found.is_empty()).then(|| Advice {
        code: topic.code.to_owned(),
        message: format!("{}: {}.", topic.finding, names.join(", ")),
        remedy: topic.remedy.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_bounded_and_names_nothing_in_another_account() {
        let own: ResourceId = "acme:webservice:conjur/authn-ldap/corp".parse().unwrap();
        let other: ResourceId = "other:webservice:conjur/authn-oidc/wiki".parse().unwrap();
        assert_eq!(describe(&EXCEPTIONS, &[], None), None);
        let message = describe(&EXCEPTIONS, &[&own, &other], Some(own.account())).unwrap().message;
        assert!(message.contains("authn-ldap/corp") && !message.contains("wiki"), "{message}");
        let message = describe(&EXCEPTIONS, &[&other; NAMED_MAX + 1], None).unwrap().message;
        assert_eq!(message.matches("wiki").count(), NAMED_MAX);
    }
}
