//! API keys, passwords, and the changes to authenticators that end logins.

use conclave_domain::model::command::{Command, Proof};
use conclave_domain::types::id::ResourceKind;

use crate::context::{Context, Proposal, by_role};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 3,
    level: 0,
    setup: &[declare_authenticator],
    scripts: &[
        (2, &[rotate_own_key]),
        (2, &[rotate_key]),
        (2, &[change_password]),
        (2, &[toggle, toggle]),
        (4, &[narrow]),
    ],
};

const POLICY: &str = r#"
- !webservice {id: conjur/authn-jwt/ci, annotations: {mfa/trusted: true}}
- !host {id: web, annotations: {authn-jwt/ci/sub: web, authn-jwt-match/ci/ref: '["a", "b"]'}}
- !permit {role: !layer apps, privilege: authenticate, resource: !webservice conjur/authn-jwt/ci}
- !permit {role: !group staff, privilege: authenticate, resource: !webservice conjur/authn-jwt/ci}
"#;

pub(super) fn declare_authenticator(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(POLICY)
}

fn narrow(cx: &Context<'_>) -> Option<Proposal> {
    cx.update(cx.one_of([
        "- !webservice {id: conjur/authn-jwt/ci, annotations: {mfa/trusted: false}}",
        "- !host {id: web, annotations: {authn-jwt/ci/sub: other}}",
        r#"- !host {id: web, annotations: {authn-jwt-match/ci/ref: '["a"]'}}"#,
        "- !revoke {role: !layer apps, member: !host web}",
        "- !deny {role: !group staff, privilege: authenticate, resource: !webservice conjur/authn-jwt/ci}",
    ]))
}

fn toggle(cx: &Context<'_>) -> Option<Proposal> {
    cx.by_admin(Command::ToggleAuthenticator {
        webservice: cx.id("webservice:conjur/authn-jwt/ci"),
        enabled: cx.one_in(2),
    })
}

fn rotate_own_key(cx: &Context<'_>) -> Option<Proposal> {
    let role = cx.user_or_host()?;
    let proof = Proof::Credentials(cx.state.credential(&role)?.api_key_digest);
    by_role(&role, Command::RotateApiKey { role: role.clone(), key: cx.api_key(), proof })
}

pub(super) fn rotate_key(cx: &Context<'_>) -> Option<Proposal> {
    let role = cx.id(cx.same([
        "host:web",
        "host:db",
        "host:web",
        "user:bob",
        "user:admin",
        "group:staff",
    ]));
    cx.by_admin(Command::RotateApiKey { role, key: cx.api_key(), proof: Proof::Token })
}

fn change_password(cx: &Context<'_>) -> Option<Proposal> {
    let role = if cx.one_in(4) { cx.user_or_host()? } else { cx.existing(&[ResourceKind::User])? };
    let proof = Proof::Credentials(cx.state.credential(&role)?.api_key_digest);
    by_role(&role, Command::ChangePassword { role: role.clone(), password_hash: cx.word(), proof })
}
