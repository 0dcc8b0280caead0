//! Every route, with every kind of credential that it accepts, in every state of that credential. The
//! routes come from the route table, so a new one is tested as soon as it has an example request.

mod acme_management;
mod credentials;
mod fixture;

use std::collections::HashMap;

use conclave_api::router::{Access, Auth, Barrier, ROUTES, Route};
use http::StatusCode;
use serde_json::Value;

use self::credentials::{Kind, Presented};
use self::fixture::{CANARY, Case, Fixture};
use crate::harness::Reply;
use crate::mocks::issuer::MockIssuer;
use crate::requests::names_a_record;

/// Routes whose credential needs a partner that only another test has, and that test.
const TESTED_ELSEWHERE: [(&str, &str); 9] = [
    ("vault.oidc_callback", "tests/http/oidc"),
    ("authn.login_service", "tests/interop/ldap"),
    ("authn.login_ldap_users", "tests/interop/ldap"),
    ("authn.authenticate_ldap_users", "tests/interop/ldap"),
    ("authn.k8s_inject", "tests/http/k8s"),
    ("edge.join", "tests/http/edge"),
    ("edge.certificate", "tests/http/edge"),
    ("edge.sync", "tests/http/edge"),
    ("edge.report", "tests/http/edge"),
];
/// They must work with a cookie or a session key in any state, so that a client can always drop one.
const LOGOUTS: [&str; 2] = ["console.log_out", "session_keys.revoke"];
/// Routes that serve anonymous callers, but refuse an invalid credential.
const ANONYMOUS: [&str; 2] = ["public_keys.show", "console.session"];
/// Routes that end the credential that they are called with.
const ENDS_CREDENTIAL: [&str; 6] = [
    "enrollments.finish",
    "vault.revoke_token",
    "authn.rotate",
    "authn.password",
    "invitations.accept",
    "console.accept_invitation",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    /// The same status as with a valid credential.
    Served,
    /// The caller is known, but has no privileges in this account.
    Stranger,
    Refused,
    /// The node cannot tell whether the credential is still valid.
    Unavailable,
}

/// What the manual promises; `None` if a credential of this kind cannot be in this state.
fn expected(kind: Kind, case: Case, route: &Route) -> Option<Expected> {
    use Expected::{Refused, Served, Stranger, Unavailable};
    let is_access_token = kind == Kind::AccessToken;
    let refused_if = |condition| Some(if condition { Refused } else { Served });
    match case {
        Case::Valid => Some(Served),
        Case::Missing => (!ANONYMOUS.contains(&route.name)).then_some(Refused),
        Case::Forged | Case::Deleted => Some(Refused),
        Case::Expired => kind.expires().then_some(Refused),
        Case::Revoked => kind.is_revocable().then_some(Refused),
        Case::Rotated => refused_if(kind.depends_on_api_key()),
        Case::RotatedAtBarrier => {
            (kind.depends_on_api_key() && route.barrier != Barrier::Local).then_some(Refused)
        }
        // A host factory is a role, but has no `restricted_to`: its tokens have their own ranges.
        Case::Disabled => (kind != Kind::HostFactoryToken).then_some(Refused),
        Case::EnabledAgain => (kind != Kind::HostFactoryToken)
            .then(|| if kind.is_of_one_incarnation() { Refused } else { Served }),
        Case::NeedsFactor => refused_if(
            kind.role() == "demo:user:alice" && !matches!(kind, Kind::Invitation | Kind::Ticket),
        ),
        Case::Recreated => refused_if(!kind.is_external()),
        Case::OtherAccount
            if kind.is_external() || matches!(kind, Kind::HostFactoryToken | Kind::Invitation) =>
        {
            None
        }
        Case::OtherAccount => {
            let is_confined = route.protocol_name() == "vault";
            let is_known = kind == Kind::Session || kind.is_signed_token() && !is_confined;
            Some(if is_known { Stranger } else { Refused })
        }
        // As in Conjur, an access token was checked when it was issued. It must not yield a lasting credential.
        Case::WrongAddress => refused_if(
            !is_access_token
                || matches!(
                    route.name,
                    "authn.rotate" | "imports.api_key" | "secret_ids.add" | "users.invite"
                ),
        ),
        // A silent stream would tell its client that nothing has changed.
        Case::StaleFollower if route.name == "events.watch" => Some(Unavailable),
        // A node that is behind would report an earlier destruction as complete.
        Case::StaleFollower if route.name == "secrets.scrub" => Some(Unavailable),
        Case::StaleFollower if is_access_token && route.access != Access::Write => Some(Served),
        Case::StaleFollower | Case::IsolatedFollower => Some(Unavailable),
    }
}

/// What one request has caused.
struct Observed {
    reply: Reply,
    records: Vec<Value>,
    has_written: bool,
}

impl Observed {
    fn is_refusal(&self, route: &Route) -> bool {
        let status = self.reply.status.as_u16();
        match (route.name, route.protocol_name()) {
            // The page shows its login form.
            ("console.session", _) => status == 200 && self.reply.json()["role"].is_null(),
            // Like Vault and Conjur, these answer 400 to some wrong logins.
            ("vault.login" | "vault.login_password", _) => status == 400,
            ("authn.authenticate_oidc_code", _) => matches!(status, 400 | 401),
            (_, "acme") => {
                let kinds = [":unauthorized", ":accountDoesNotExist", ":badSignature"];
                let text = self.reply.text();
                self.reply.status.is_client_error() && kinds.iter().any(|kind| text.contains(kind))
            }
            (_, "vault" | "consul") => status == 403,
            _ => status == 401,
        }
    }

    /// A response that withholds everything: no stored data, no new credential and no change.
    fn check_nothing_leaks(&self, may_name_account: bool) -> Result<(), &'static str> {
        let text = self.reply.text();
        let secrets = [
            CANARY,
            "PRIVATE KEY",
            "client_token",
            "\"protected\"",
            "api_key",
            "session_key",
            "otpauth",
        ];
        if secrets.iter().any(|secret| text.contains(secret)) {
            return Err("the response contains a secret");
        }
        if !may_name_account && names_a_record(&text) {
            return Err("the response names a record");
        }
        if self.has_written { Err("the request has changed the state") } else { Ok(()) }
    }

    fn check_failure_is_recorded(&self) -> Result<(), &'static str> {
        let [record] = self.records.as_slice() else {
            return Err("a refusal must have exactly one audit record");
        };
        if record["result"] == "failure" { Ok(()) } else { Err("it is recorded as a success") }
    }
}

/// One cell of the matrix.
struct Cell {
    kind: Kind,
    case: Case,
    route: &'static Route,
    /// The route's status with a valid credential.
    usual: Option<StatusCode>,
}

impl Cell {
    fn check(&self, expected: Expected, seen: &Observed) -> Result<(), &'static str> {
        let status = seen.reply.status;
        match expected {
            Expected::Served => self.check_served(seen),
            Expected::Stranger if self.is_audited() && seen.records.is_empty() => {
                Err("it has no audit record")
            }
            // Errors repeat the ID that the request has named.
            Expected::Stranger => seen.check_nothing_leaks(!status.is_success()),
            Expected::Refused => {
                // In Conjur, the token of a deleted role is valid but has no privileges.
                let is_of_deleted_role = self.case == Case::Deleted
                    && self.kind == Kind::AccessToken
                    && status == StatusCode::FORBIDDEN;
                let is_malformed = matches!(self.case, Case::Missing | Case::Forged)
                    && status == StatusCode::BAD_REQUEST;
                if !seen.is_refusal(self.route) && !is_of_deleted_role && !is_malformed {
                    return Err("it is not refused");
                }
                if seen.reply.headers.contains_key("set-cookie") {
                    return Err("it sets a cookie");
                }
                seen.check_nothing_leaks(false)?;
                // A browser that comes back with an old cookie has not attempted anything yet.
                let has_no_cookie = matches!(self.case, Case::Expired | Case::Forged);
                if self.route.name == "console.session" && has_no_cookie {
                    return Ok(());
                }
                seen.check_failure_is_recorded()
            }
            Expected::Unavailable => {
                let is_read_only =
                    self.route.access == Access::Write && status == StatusCode::METHOD_NOT_ALLOWED;
                if status != StatusCode::SERVICE_UNAVAILABLE && !is_read_only {
                    return Err("it is not deferred to another node");
                }
                seen.check_nothing_leaks(false)?;
                seen.check_failure_is_recorded()
            }
        }
    }

    /// Status routes are not audited when they succeed, nor is the page's question who is logged in.
    fn is_audited(&self) -> bool {
        self.route.auth != Auth::Open && self.route.name != "console.session"
    }

    fn check_served(&self, seen: &Observed) -> Result<(), &'static str> {
        if seen.is_refusal(self.route) {
            return Err("it is refused");
        }
        if self.usual.is_some_and(|usual| usual != seen.reply.status) {
            return Err("the status differs from that for a valid credential");
        }
        let is_irrevocable = self.route.name == "vault.revoke_token" && self.kind == Kind::KeyToken;
        if is_irrevocable && seen.reply.status.is_success() {
            return Err("it claims a revocation that cannot happen");
        }
        let is_value = self.route.name == "secrets.get";
        if is_value && seen.reply.text() != CANARY {
            return Err("the value is missing");
        }
        let caller = self.kind.role();
        if self.is_audited() && !seen.records.iter().any(|record| record["user"] == caller) {
            return Err("no audit record names the caller");
        }
        Ok(())
    }
}

async fn observe(fixture: &Fixture<'_>, presented: &Presented, route: &Route) -> Observed {
    let server = &fixture.server;
    let bytes_before = server.spooled().len();
    let held_back = server.consensus.commit_at_barrier.lock().unwrap().len() as u64;
    let index_before = server.state.applied_index() + held_back;
    let reply = presented.send(fixture, route).await;
    let records = server.audit_records_after(bytes_before);
    Observed { reply, records, has_written: server.state.applied_index() > index_before }
}

/// Checks all cells for one kind of credential.
async fn check(kind: Kind) {
    let issuer = MockIssuer::start().await;
    let routes: Vec<&Route> = ROUTES.iter().copied().filter(|route| kind.fits(route)).collect();
    assert!(!routes.is_empty());
    let (mut usual, mut problems, mut cells) = (HashMap::new(), Vec::new(), 0);
    for case in Case::ALL {
        let mut prepared = None;
        for &route in &routes {
            let Some(expected) = expected(kind, case, route) else { continue };
            let (fixture, presented) = match prepared.take() {
                Some(both) => both,
                None => Fixture::prepare(&issuer, kind, case).await,
            };
            let seen = observe(&fixture, &presented, route).await;
            let cell = Cell { kind, case, route, usual: usual.get(route.name).copied() };
            if let Err(problem) = cell.check(expected, &seen) {
                let Observed { reply, records, .. } = &seen;
                let messages: Vec<_> = records.iter().map(|record| &record["message"]).collect();
                problems.push(format!(
                    "{kind:?} {case:?} {}: expected {expected:?}, but {problem}: {} {:.200} {messages:?}",
                    route.name,
                    reply.status,
                    reply.text(),
                ));
            }
            cells += 1;
            usual.entry(route.name).or_insert(seen.reply.status);
            let is_used_up = case == Case::RotatedAtBarrier
                || seen.has_written && ENDS_CREDENTIAL.contains(&route.name);
            prepared = (!is_used_up).then_some((fixture, presented));
        }
    }
    println!("{kind:?}: {} routes, {cells} cells", routes.len());
    assert!(problems.is_empty(), "{} of {cells} cells:\n{}", problems.len(), problems.join("\n"));
}

macro_rules! matrix {
    ($($name:ident: $kind:ident,)*) => {
        const KINDS: &[Kind] = &[$(Kind::$kind),*];
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                check(Kind::$kind).await;
            }
        )*
    };
}

matrix! {
    access_tokens: AccessToken,
    console_sessions: Session,
    login_codes: LoginCode,
    session_keys: SessionKey,
    invitations: Invitation,
    tickets: Ticket,
    vault_tokens: VaultToken,
    key_tokens: KeyToken,
    basic_credentials: Basic,
    api_keys_at_logins: ApiKey,
    secret_ids: SecretId,
    acme_accounts: AcmeAccount,
    host_factory_tokens: HostFactoryToken,
    jwts: Jwt,
    openid_connect_logins: Oidc,
    client_certificates: Certificate,
}

#[test]
fn every_route_that_is_not_open_has_a_kind_of_credential() {
    for route in ROUTES.iter().filter(|route| route.auth != Auth::Open) {
        let is_elsewhere = TESTED_ELSEWHERE.iter().any(|(name, _)| *name == route.name);
        let is_covered = KINDS.iter().any(|kind| kind.fits(route));
        let is_exempt = is_elsewhere || LOGOUTS.contains(&route.name);
        assert!(is_covered != is_exempt, "say in Kind::fits which credential {route:?} takes");
    }
}
