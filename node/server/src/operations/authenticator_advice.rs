//! Advises reviewing the authenticators whose rules an upgrade has relaxed. This reads only their own annotations.

use conclave_domain::access::admission::authenticators;
use conclave_domain::rules::identity_upgrade::unreviewed_exceptions;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId};

use crate::admin::health::Advice;

const NAMED_MAX: usize = 10;

/// The authenticators outside `only_account` are counted, but not named.
pub(super) fn unreviewed(state: &State, only_account: Option<&AccountName>) -> Option<Advice> {
    let all = state.accounts().flat_map(|(account, _)| authenticators(state, account));
    let found: Vec<_> = all.filter(|one| !unreviewed_exceptions(state, one).is_empty()).collect();
    describe(&found, only_account)
}

fn describe(found: &[&ResourceId], only_account: Option<&AccountName>) -> Option<Advice> {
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
        code: "authenticator-exceptions".to_owned(),
        message: format!(
            "An upgrade has kept less strict rules for some authenticators: {}.",
            names.join(", ")
        ),
        remedy:
            "Run `conclave authenticator bindings AUTHENTICATOR` for each, and follow its notes."
                .to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_bounded_and_names_nothing_in_another_account() {
        let own: ResourceId = "acme:webservice:conjur/authn-ldap/corp".parse().unwrap();
        let other: ResourceId = "other:webservice:conjur/authn-oidc/wiki".parse().unwrap();
        assert_eq!(describe(&[], None), None);
        let message = describe(&[&own, &other], Some(own.account())).unwrap().message;
        assert!(message.contains("authn-ldap/corp") && !message.contains("wiki"), "{message}");
        let message = describe(&[&other; NAMED_MAX + 1], None).unwrap().message;
        assert_eq!(message.matches("wiki").count(), NAMED_MAX);
    }
}
