//! The annotations with which an upgrade preserves the behavior of existing authenticators.

use conclave_domain::access::admission::authenticators;
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::rules::identity_upgrade::unreviewed_exceptions;
use conclave_domain::types::id::AccountName;
use http::Method;

use super::fixture::{BRANCH, GRANT_IN_BRANCH, GRANT_IN_ROOT, SERVICE, Wiki};

/// The annotations of authenticators that no policy declares.
fn exceptions(wiki: &Wiki) -> Vec<String> {
    let (account, mut found) = (AccountName::new("demo").unwrap(), Vec::new());
    wiki.server.state.read(|view| {
        for id in authenticators(view.state, &account) {
            let service = id.identifier().rsplit('/').next().unwrap();
            let rows = view.state.annotations(id).filter(|(_, row)| row.policy.is_none());
            found.extend(rows.map(|(name, row)| format!("{service} {name}: {}", row.value)));
        }
    });
    found.sort();
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_keeps_the_logins_of_a_delegated_authenticator_until_policy_ends_them() {
    let wiki = Wiki::at_level(IDENTITIES - 1).await;
    let logins =
        async || [wiki.log_in("lead").await, wiki.log_in("boss").await, wiki.log_in("new").await];
    let grant = async |member: &str| {
        wiki.update("it", &GRANT_IN_BRANCH.replace("!user /lead", member)).await
    };
    // These names have had no effect, and must not gain one.
    let early =
        "- !webservice {annotations: {oidc/create-users-in: root, authn/admit-owners: other}}";
    assert_eq!([wiki.update("it", early).await, grant("!user /lead").await], [201, 201]);
    assert_eq!(logins().await, [200, 200, 401]);

    wiki.server.upgrade();
    assert_eq!(logins().await, [200, 200, 401]);
    wiki.server.succeed_as("it", Method::PUT, BRANCH, &[SERVICE, GRANT_IN_BRANCH].concat()).await;
    assert_eq!(
        exceptions(&wiki),
        ["wiki authn/admit-owners: boss", "wiki authn/require-consent: false"]
    );
    assert_eq!([grant("!host /app").await, grant("!user /boss").await], [201, 422]);

    let strict =
        "- !webservice {annotations: {authn/admit-owners: '', authn/require-consent: true}}";
    assert_eq!([wiki.update("it", strict).await, wiki.update("admin", strict).await], [422, 201]);
    assert!(exceptions(&wiki).is_empty());
    assert_eq!(logins().await, [200, 403, 401]);
    assert_eq!(grant("!layer /empty").await, 422);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_sets_only_the_exceptions_that_an_authenticator_needs() {
    let wiki = Wiki::at_level(IDENTITIES - 1).await;
    let policy = "
- !revoke {role: !user admin, member: !user boss}
- !webservice conjur/authn-jwt/ci
- !permit {role: !host app, privilege: authenticate, resource: !webservice conjur/authn-jwt/ci}
- !webservice {id: conjur/authn-ldap/checked, annotations: {ldap-authn/api_key_recheck: PT5M}}
- !webservice {id: conjur/authn-ldap/mapped, annotations: {ldap-authn/group_base_dn: dc=example}}
- !webservice {id: conjur/authn-ldap/synced, annotations: {ldap-authn/branch: ldap-sync/corp, ldap-authn/host: a.invalid}}
- !webservice {id: conjur/ldap-sync/corp, annotations: {ldap-sync/host: b.invalid}}
";
    wiki.server.update_root(&[policy, GRANT_IN_ROOT].concat()).await;
    wiki.server.upgrade();
    let expected = [
        "checked ldap-authn/shadow_expire: ignore",
        "checked ldap-authn/unbound_users: local",
        "mapped ldap-authn/group_matching: name",
        "mapped ldap-authn/on_outage: allow",
        "mapped ldap-authn/shadow_expire: ignore",
        "mapped ldap-authn/unbound_users: local",
        "synced ldap-authn/id_attribute: auto",
        "synced ldap-authn/on_outage: allow",
        "synced ldap-authn/shadow_expire: ignore",
        "synced ldap-authn/unbound_users: local",
    ];
    assert_eq!(exceptions(&wiki), expected);
    let profile = "demo:webservice:conjur/ldap-sync/corp".parse().unwrap();
    let unreviewed = wiki.server.state.read(|view| unreviewed_exceptions(view.state, &profile));
    assert_eq!(unreviewed, [("ldap-sync/shadow_expire", "enforce")]);
    assert_eq!(wiki.log_in("lead").await, 200);
    let reviewed = "
- !webservice
  id: conjur/authn-ldap/mapped
  annotations: {ldap-authn/group_matching: id, ldap-authn/on_outage: allow}";
    wiki.server.update_root(reviewed).await;
    assert_eq!(exceptions(&wiki), [&expected[..2], &expected[4..]].concat());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_grant_binds_nobody_at_a_service_from_before_the_upgrade() {
    let server = Wiki::at_level(IDENTITIES - 1).await.server;
    let enable = async |service: &str| {
        server.update_root(&format!("- !webservice conjur/authn-ldap/{service}")).await;
        let uri = format!("/authn-ldap/{service}/demo");
        server.succeed_as("admin", Method::PATCH, &uri, "enabled=true").await;
    };
    let bindings_after_loss = async |service: &str| {
        for statement in ["permit", "deny"] {
            let resource = format!("!webservice conjur/authn-ldap/{service}");
            let text = format!(
                "- !{statement} {{role: !user lead, privilege: authenticate, resource: {resource}}}"
            );
            server.update_root(&text).await;
        }
        server.state.read(|view| view.state.bindings(&"demo:user:lead".parse().unwrap()).count())
    };
    enable("old").await;
    assert_eq!(bindings_after_loss("old").await, 0);
    server.upgrade();
    assert_eq!(bindings_after_loss("old").await, 0);
    enable("new").await;
    assert_eq!(bindings_after_loss("new").await, 1);
}
