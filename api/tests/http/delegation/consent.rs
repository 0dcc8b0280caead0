//! Only someone who governs a role can admit it to a delegated authenticator.

use http::Method;
use serde_json::json;

use super::fixture::{BRANCH, GRANT_IN_BRANCH, GRANT_IN_ROOT, Wiki};

const TRUST: &str = "- !webservice {annotations: {mfa/trusted: true}}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delegate_cannot_load_what_needs_consent_and_a_dry_run_says_so() {
    let (wiki, dry_run) = (Wiki::new().await, format!("{BRANCH}?dryRun=true"));
    for text in [
        "- !permit {role: !user /lead, privilege: authenticate, resource: !webservice }",
        GRANT_IN_BRANCH,
        "- !grant {role: !group users, member: !host /app}",
        "- !grant {role: !group users, member: !layer /empty}",
        "- !group inner\n- !grant {role: !group users, member: !group inner}\n\
         - !grant {role: !group inner, member: !user /lead}",
        TRUST,
        "- !webservice {annotations: {authn/require-consent: false}}",
        "- !webservice {annotations: {authn/admit-owners: boss}}",
        "- !webservice {annotations: {oidc/create-users-in: root}}",
    ] {
        assert_eq!(wiki.update("it", text).await, 422, "{text}");
        assert_eq!(wiki.status("it", Method::PATCH, &dry_run, text).await, 422, "{text}");
        assert_eq!(wiki.status("boss", Method::PATCH, &dry_run, text).await, 200, "{text}");
    }
    assert_eq!(wiki.log_in("lead").await, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_by_the_api_a_temporary_grant_or_an_undo_needs_consent() {
    let group = "conjur/authn-oidc/wiki/users";
    let temporary = json!({ "group": group, "member": "user:lead", "ttl": 60 }).to_string();
    let membership = format!("/roles/demo/group/{group}?members&member=demo:user:lead");
    for (uri, body) in
        [(membership.as_str(), ""), ("/requests/demo", temporary.as_str()), ("/undo/demo/LAST", "")]
    {
        let wiki = Wiki::new().await;
        for text in [GRANT_IN_BRANCH, "- !revoke {role: !group users, member: !user /lead}"] {
            assert_eq!(wiki.update("admin", text).await, 201);
        }
        let uri = uri.replace("LAST", &wiki.server.state.applied_index().to_string());
        assert_eq!(wiki.status("it", Method::POST, &uri, body).await, 422, "{uri}");
        assert_eq!(wiki.log_in("lead").await, 403, "{uri}");
        wiki.server.succeed_as("admin", Method::POST, &uri, body).await;
        assert_eq!(wiki.log_in("lead").await, 200, "{uri}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ownership_admits_only_the_delegate() {
    let wiki = Wiki::new().await;
    assert_eq!([wiki.log_in("it").await, wiki.log_in("boss").await], [200, 403]);
    for text in ["- !group {id: users, owner: !user /lead}", "- !webservice {owner: !user /lead}"] {
        assert_eq!(wiki.update("it", text).await, 201, "{text}");
        assert_eq!(wiki.log_in("lead").await, 403, "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delegate_needs_no_consent_for_its_own_branch() {
    let wiki = Wiki::new().await;
    for text in [
        "- !user guest",
        "- !grant {role: !group users, member: !user guest}",
        "- !webservice {annotations: {oidc/create-users-in: conjur/authn-oidc/wiki}}",
    ] {
        assert_eq!(wiki.update("it", text).await, 201, "{text}");
    }
    assert_eq!(wiki.log_in("guest@conjur-authn-oidc-wiki").await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administrator_admits_a_user_with_a_warning_and_declares_trust() {
    let wiki = Wiki::new().await;
    let warnings = wiki.server.update_root(GRANT_IN_ROOT).await.json()["warnings"].to_string();
    assert!(warnings.contains("demo:user:it") && warnings.contains("demo:user:lead"), "{warnings}");
    assert_eq!(wiki.log_in("lead").await, 200);
    let permit = "- !permit {role: !user /lead, privilege: authenticate, resource: !webservice }";
    assert_eq!(wiki.update("it", permit).await, 422, "it would outlast the administrator's grant");

    wiki.server
        .update_root("- !grant {role: !group conjur/mfa/required, member: !user lead}")
        .await;
    assert_eq!(wiki.log_in("lead").await, 401);
    // The delegate can load its policy again with the annotation that it has been given.
    assert_eq!([wiki.update("admin", TRUST).await, wiki.update("it", TRUST).await], [201, 201]);
    assert_eq!(wiki.log_in("lead").await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_delegate_counts_until_an_administrator_stores_its_setting_again() {
    let wiki = Wiki::new().await;
    let other_value = format!("{}\n", wiki.issuer.url);
    for (method, uri, body) in [
        (
            Method::POST,
            "/secrets/demo/variable/conjur/authn-oidc/wiki/provider-uri",
            other_value.as_str(),
        ),
        (
            Method::PATCH,
            BRANCH,
            "- !webservice {annotations: {ldap-authn/uri: 'ldaps://ldap.invalid'}}",
        ),
    ] {
        wiki.server.update_root("- !policy {id: conjur/authn-oidc/wiki, owner: !user it}").await;
        wiki.server.succeed_as("it", method.clone(), uri, body).await;
        wiki.server.update_root("- !policy {id: conjur/authn-oidc/wiki, owner: !user admin}").await;
        assert_eq!(wiki.log_in("boss").await, 403, "{uri}");
        wiki.server.succeed_as("admin", method, uri, body).await;
        assert_eq!(wiki.log_in("boss").await, 200, "{uri}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_and_offboarding_name_whoever_can_become_a_delegate() {
    let wiki = Wiki::new().await;
    let helpdesk =
        "- !user helpdesk\n- !permit {role: !user helpdesk, privilege: update, resource: !user it}";
    wiki.server.update_root(helpdesk).await;
    let uri = "/policies/demo/policy/root?dryRun=true";
    let preview = wiki.server.succeed_as("admin", Method::PATCH, uri, GRANT_IN_ROOT).await;
    let warnings = preview.json()["warnings"].to_string();
    assert!(warnings.contains("user:helpdesk") && !warnings.contains("user:boss"), "{warnings}");
    for (user, count) in [("helpdesk", 1), ("lead", 0)] {
        let uri = format!("/offboarding/demo/{user}");
        let report = wiki.server.succeed_as("admin", Method::GET, &uri, "").await.json();
        assert_eq!(report["authenticators_to_review"].as_array().unwrap().len(), count, "{user}");
    }
}
