//! Which role may do what to which kind of resource, as one reviewed table.
//!
//! `BLESS=1 cargo test -p conclave-api --test http matrix` writes the current results to
//! `tables/matrix.txt`; review the difference.

use std::fmt::Write as _;
use std::path::Path;

use http::Method;

use crate::harness::TestServer;
use crate::mocks::sts::MockSts;

/// The columns. `via` is a member of `owner`; `deep` has read and execute through two groups;
/// `stranger` is the admin of another account.
const ROLES: [&str; 10] = [
    "demo/nobody",
    "demo/reader",
    "demo/executor",
    "demo/updater",
    "demo/creator",
    "demo/owner",
    "demo/via",
    "demo/deep",
    "demo/admin",
    "other/admin",
];

/// The resources: kind, and identifier in the URL.
const RESOURCES: [(&str, &str); 13] = [
    ("variable", "app%2Fv"),
    ("webservice", "app%2Fw"),
    ("group", "app%2Fg"),
    ("layer", "app%2Fl"),
    ("host", "app%2Fh"),
    ("user", "u@app"),
    ("host_factory", "app%2Ff"),
    ("policy", "app%2Fp"),
    ("branch", "app%2Fp"),
    ("authenticator", "ci"),
    ("issuer", "aws"),
    ("folder", "app"),
    ("secret-id", "app%2Fh"),
];

/// The media type of the v2 API.
const V2: &str = "application/x.secretsmgr.v2beta+json";
const CREDENTIALS: &str = r#"{"access_key_id":"AKIAIOSFODNN7EXAMPLE","secret_access_key":"aaaaaaaaaabbbbbbbbbbccccccccccdddddddddd"}"#;

fn policy_text() -> String {
    let mut text = String::from(
        "- !group outer\n- !group middle\n- !user dummy\n- !user member\n\
         - !grant {role: !group outer, member: !group middle}\n",
    );
    for name in ["nobody", "reader", "executor", "updater", "creator", "owner", "via", "deep"] {
        writeln!(text, "- !user {name}").unwrap();
    }
    text.push_str(
        "- !grant {role: !user owner, member: !user via}\n\
         - !grant {role: !group middle, member: !user deep}\n\
         - !policy\n  id: app\n  owner: !user owner\n  body:\n",
    );
    let things = [
        "!variable v",
        "!webservice w",
        "!group g",
        "!layer l",
        "!host h",
        "!user u",
        "!host-factory f",
        "!policy p",
    ];
    for thing in things {
        let (tag, id) = thing.split_once(' ').unwrap();
        let layers = if tag == "!host-factory" { ", layers: [!layer l]" } else { "" };
        writeln!(text, "  - {tag} {{id: {id}{layers}}}").unwrap();
    }
    for role in ["group", "layer", "host", "user", "host-factory", "policy"] {
        let id = role.chars().next().unwrap();
        let id = if role == "host-factory" { 'f' } else { id };
        writeln!(text, "  - !grant {{role: !{role} {id}, member: !user /member}}").unwrap();
    }
    let mut at_root = String::new();
    for (role, privileges) in PERMITS {
        let resources = things.join(", ");
        writeln!(
            text,
            "  - !permit {{role: {role}, privileges: [{privileges}], resources: [{resources}]}}"
        )
        .unwrap();
        let role = role.replace('/', "");
        writeln!(
            at_root,
            "- !permit {{role: {role}, privileges: [{privileges}], resource: !policy app}}"
        )
        .unwrap();
    }
    text + &at_root
}

/// The privileges that each role has on all resources.
const PERMITS: [(&str, &str); 5] = [
    ("!user /reader", "read"),
    ("!user /executor", "execute"),
    ("!user /updater", "update"),
    ("!user /creator", "create"),
    ("!group /outer", "read, execute"),
];

/// The same privileges on the policies of issuers and authenticators.
fn admin_permits(resources: &str) -> String {
    let mut text = String::new();
    for (role, privileges) in PERMITS {
        let role = role.replace('/', "");
        writeln!(
            text,
            "- !permit {{role: {role}, privileges: [{privileges}], resources: [{resources}]}}"
        )
        .unwrap();
    }
    text
}

/// A request to try.
struct Action {
    name: &'static str,
    method: Method,
    uri: String,
    body: String,
    accept: &'static str,
    /// Admin sends this before each try, to create what the request deletes; `{token}` and
    /// `{accessor}` in the action's URI are those fields of the response.
    before: Option<(Method, String, String)>,
    /// Admin sends this after each try, to restore the state for the next one.
    after: Option<(Method, String)>,
}

impl Action {
    fn new(name: &'static str, method: Method, uri: String, body: impl Into<String>) -> Self {
        let body = body.into();
        Self { name, method, uri, body, accept: "*/*", before: None, after: None }
    }

    fn after(mut self, method: Method, uri: &str) -> Self {
        self.after = Some((method, uri.to_owned()));
        self
    }

    fn before(mut self, method: Method, uri: &str, body: &str) -> Self {
        self.before = Some((method, uri.to_owned(), body.to_owned()));
        self
    }
}

fn branches(id: &str) -> Vec<Action> {
    let (all, one) = ("/branches/demo", format!("/branches/demo/{id}"));
    let name = id.replace("%2F", "/");
    let new = format!(r#"{{"name":"new","branch":"{name}"}}"#);
    let new_uri = format!("{one}%2Fnew");
    let (members, member) = ("/groups/demo/app%2Fg/members", r#"{"kind":"user","id":"dummy"}"#);
    let member_uri = format!("{members}/user/dummy");
    vec![
        Action::new("GET branch", Method::GET, one.clone(), ""),
        Action::new("GET branches", Method::GET, all.into(), ""),
        Action::new("POST branch", Method::POST, all.into(), &*new).after(Method::DELETE, &new_uri),
        Action::new("PATCH branch", Method::PATCH, one, r#"{"annotations":{"a":"b"}}"#),
        Action::new("DELETE branch", Method::DELETE, new_uri, "").before(Method::POST, all, &new),
        Action::new("POST v2 member", Method::POST, members.into(), member)
            .after(Method::DELETE, &member_uri),
        Action::new("DELETE v2 member", Method::DELETE, member_uri, "").before(
            Method::POST,
            members,
            member,
        ),
    ]
}

fn authenticators(id: &str) -> Vec<Action> {
    let (all, one) = ("/authenticators/demo", format!("/authenticators/demo/jwt/{id}"));
    let new = r#"{"type":"jwt","name":"new","data":{"jwks_uri":"https://keys.example"}}"#;
    let new_uri = "/authenticators/demo/jwt/new";
    let enabled = |suffix: &str| format!("/authn-jwt/{id}/demo{suffix}");
    vec![
        Action::new("GET authenticator", Method::GET, one.clone(), ""),
        Action::new("GET authenticators", Method::GET, all.into(), ""),
        Action::new("POST authn", Method::POST, all.into(), new).after(Method::DELETE, new_uri),
        Action::new("PATCH authn", Method::PATCH, one, r#"{"enabled":true}"#),
        Action::new("DELETE authn", Method::DELETE, new_uri.into(), "").before(
            Method::POST,
            all,
            new,
        ),
        Action::new("PATCH v1", Method::PATCH, enabled(""), "enabled=true"),
        Action::new("GET status", Method::GET, enabled("/status"), ""),
    ]
}

fn issuers(id: &str) -> Vec<Action> {
    let (all, one) = ("/issuers/demo", format!("/issuers/demo/{id}"));
    let new = format!(r#"{{"id":"new","type":"aws","max_ttl":3000,"data":{CREDENTIALS}}}"#);
    let new_uri = "/issuers/demo/new";
    let variable = format!("- !variable {{id: y, annotations: {{dynamic/issuer: {id}}}}}\n");
    vec![
        Action::new("GET issuer", Method::GET, one.clone(), ""),
        Action::new("GET minimal", Method::GET, format!("{one}?projection=minimal"), ""),
        Action::new("GET issuers", Method::GET, all.into(), ""),
        Action::new("POST issuer", Method::POST, all.into(), &*new).after(Method::DELETE, new_uri),
        Action::new("PATCH issuer", Method::PATCH, one, r#"{"max_ttl":3000}"#),
        Action::new("DELETE issuer", Method::DELETE, new_uri.into(), "").before(
            Method::POST,
            all,
            &new,
        ),
        Action::new(
            "name in policy",
            Method::POST,
            "/policies/demo/policy/data%2Fdynamic".into(),
            variable,
        ),
        Action::new(
            "GET dynamic",
            Method::GET,
            "/secrets/demo/variable/data%2Fdynamic%2Fx".into(),
            "",
        ),
        Action::new(
            "POST dynamic",
            Method::POST,
            "/secrets/demo/variable/data%2Fdynamic%2Fx".into(),
            "value",
        ),
    ]
}

/// The folder has no permit of its own, so the privileges on its variable and its policy decide.
fn folders(id: &str) -> Vec<Action> {
    let uri = format!("/folders/demo/{id}");
    let preview =
        |name, body: &str| Action::new(name, Method::POST, format!("{uri}?dryRun=true"), body);
    let temporary = r#"{"values":{"temporary":"1"},"skip_existing":true}"#;
    vec![
        Action::new("GET folder", Method::GET, uri.clone(), ""),
        Action::new("GET export", Method::GET, format!("/folder-exports/demo/{id}"), ""),
        Action::new("GET diff", Method::GET, format!("/folder-diffs/demo/{id}?with=other"), ""),
        preview("POST new key", r#"{"values":{"new":"1"}}"#),
        preview("POST overwrite", r#"{"values":{"v":"other"},"overwrite":true}"#),
        preview("POST copy", r#"{"copy":{"new":"app/v"}}"#),
        Action::new("POST delete", Method::POST, uri.clone(), r#"{"delete":["temporary"]}"#)
            .before(Method::POST, &uri, temporary),
    ]
}

fn tokens(id: &str) -> Vec<Action> {
    let uri =
        format!("/host_factory_tokens?host_factory=demo:host_factory:{id}&expiration=2050-12-31");
    vec![
        Action::new("POST token", Method::POST, uri.clone(), ""),
        Action::new("DELETE token", Method::DELETE, "/host_factory_tokens/{token}".into(), "")
            .before(Method::POST, &uri, ""),
        // A host factory accepts only its own tokens, whoever sends the request.
        Action::new("POST host", Method::POST, "/host_factories/hosts?id=app%2Fnew".into(), ""),
    ]
}

fn secret_ids(id: &str) -> Vec<Action> {
    let uri = format!("/secret-ids/demo/host/{id}");
    let body = r#"{"secret_ids":["an-example-secret-id"]}"#;
    vec![
        Action::new("GET secret IDs", Method::GET, uri.clone(), ""),
        Action::new("POST secret IDs", Method::POST, uri.clone(), body),
        Action::new("DELETE secret ID", Method::DELETE, format!("{uri}?accessor={{accessor}}"), "")
            .before(Method::POST, &uri, body),
    ]
}

/// All requests to try on a resource.
fn actions(kind: &str, id: &str) -> Vec<Action> {
    let v2 = |mut action: Action| {
        action.accept = V2;
        action
    };
    match kind {
        "branch" => return branches(id).into_iter().map(v2).collect(),
        "authenticator" => return authenticators(id).into_iter().map(v2).collect(),
        "issuer" => return issuers(id),
        "folder" => return folders(id),
        "secret-id" => return secret_ids(id),
        _ => {}
    }
    let mut all: Vec<Action> = resource_actions(kind, id)
        .into_iter()
        .map(|(name, method, uri, body)| {
            let action = Action::new(name, method, uri.clone(), body);
            match name {
                "POST member" => action.after(Method::DELETE, &uri),
                "DELETE member" => action.before(Method::POST, &uri, ""),
                _ => action,
            }
        })
        .collect();
    if kind == "host_factory" {
        all.extend(tokens(id));
    }
    all
}

/// The requests to the routes of resources, roles, secrets and policies: name, method, URI and
/// body.
fn resource_actions(kind: &str, id: &str) -> Vec<(&'static str, Method, String, &'static str)> {
    let resource = format!("/resources/demo/{kind}/{id}");
    let role = format!("/roles/demo/{kind}/{id}");
    let (get, post) = (Method::GET, Method::POST);
    let mut actions = vec![
        ("GET resource", get.clone(), resource.clone(), ""),
        ("check read", get.clone(), format!("{resource}?check&privilege=read"), ""),
        ("check execute", get.clone(), format!("{resource}?check&privilege=execute"), ""),
        ("check made-up", get.clone(), format!("{resource}?check&privilege=made-up"), ""),
        ("permitted roles", get.clone(), format!("{resource}?permitted_roles&privilege=read"), ""),
    ];
    if kind == "variable" {
        let secret = format!("/secrets/demo/variable/{id}");
        let batch = format!("/secrets?variable_ids=demo:variable:{id}");
        actions.push(("GET secret", get.clone(), secret.clone(), ""));
        actions.push(("GET version", get.clone(), format!("{secret}?version=1"), ""));
        actions.push(("GET batch", get.clone(), batch, ""));
        actions.push(("POST secret", post.clone(), secret.clone(), "value"));
        actions.push(("POST expirations", post.clone(), format!("{secret}?expirations"), ""));
    } else if kind != "webservice" {
        actions.push(("GET role", get.clone(), role.clone(), ""));
        for query in ["all", "members", "memberships", "graph"] {
            let name = match query {
                "all" => "GET all",
                "members" => "GET members",
                "memberships" => "GET memberships",
                _ => "GET graph",
            };
            actions.push((name, get.clone(), format!("{role}?{query}"), ""));
        }
        let members = format!("{role}?members&member=user:dummy");
        actions.push(("POST member", post.clone(), members.clone(), ""));
        actions.push(("DELETE member", Method::DELETE, members, ""));
    }
    if kind == "host" || kind == "user" {
        let key = format!("/authn/demo/api_key?role={kind}:{id}");
        actions.push(("GET key age", get, key.clone(), ""));
        actions.push(("PUT api key", Method::PUT, key, ""));
    }
    if kind == "policy" {
        let policy = format!("/policies/demo/policy/{id}");
        let dry = format!("{policy}?dryRun=true");
        let text = "- !variable inside\n";
        actions.push(("GET policy", Method::GET, policy.clone(), ""));
        actions.push(("POST dry run", post.clone(), dry, text));
        actions.push(("POST policy", post, policy.clone(), text));
        actions.push(("PATCH policy", Method::PATCH, policy.clone(), text));
        actions.push(("PUT policy", Method::PUT, policy, text));
    }
    actions
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permission_matrix_equals_the_reviewed_table() {
    let sts = MockSts::start().await;
    let server = TestServer::with_settings(|settings| {
        settings.failures_max = u32::MAX;
        settings.request_time_max = std::time::Duration::from_mins(1);
        settings.clouds.sts_uri = Some(sts.url.clone());
    });
    server.load_policy("demo", &policy_text()).await;
    server
        .load_policy(
            "demo",
            "- !policy {id: conjur/issuers, owner: !user owner}\n\
             - !policy {id: conjur/authn-jwt, owner: !user owner}\n\
             - !policy {id: data/dynamic, owner: !user owner}\n",
        )
        .await;
    let admin = server.auth_header("demo/admin").await;
    let by_admin = [("authorization", admin.as_str()), ("accept", V2)];
    server.send(&Method::POST, "/secrets/demo/variable/app%2Fv", &by_admin, "value").await;
    let authenticator = r#"{"type":"jwt","name":"ci","data":{"jwks_uri":"https://keys.example"}}"#;
    let created =
        server.send(&Method::POST, "/authenticators/demo", &by_admin, authenticator).await;
    assert_eq!(created.status, 201, "{}", created.text());
    let issuer = format!(r#"{{"id":"aws","type":"aws","max_ttl":3000,"data":{CREDENTIALS}}}"#);
    let created = server.send(&Method::POST, "/issuers/demo", &by_admin, issuer).await;
    assert_eq!(created.status, 201, "{}", created.text());
    let administered = admin_permits(
        "!policy conjur/issuers, !policy conjur/issuers/aws, !policy conjur/authn-jwt, \
         !policy conjur/authn-jwt/ci, !webservice conjur/authn-jwt/ci, \
         !webservice conjur/authn-jwt/ci/status, !policy data/dynamic, !variable data/dynamic/x",
    );
    let dynamic = "- !variable {id: data/dynamic/x, owner: !user owner, annotations: {dynamic/issuer: aws}}\n";
    server.load_policy("demo", &(dynamic.to_owned() + &administered)).await;
    let mut tokens = Vec::new();
    for role in ROLES {
        tokens.push(server.auth_header(role).await);
    }
    let mut table = String::from(
        "# Statuses by role, action and kind of thing. Everything is in and of policy app, which user\n\
         # owner owns; via holds owner. reader, executor, updater and creator have one privilege on it and on\n\
         # policy app; deep has read and execute through two groups. The same roles have the same on the\n\
         # authenticator ci, the issuer aws and a dynamic secret, and on the policies that these are in. Written\n\
         # by matrix.rs.\n",
    );
    for (kind, id) in RESOURCES {
        write!(table, "\n{:<18}", format!("{kind} {}", id.replace("%2F", "/"))).unwrap();
        for role in ROLES {
            let name = role.strip_prefix("demo/").unwrap_or("stranger");
            write!(table, " {name:<8}").unwrap();
        }
        table = table.trim_end().to_owned() + "\n";
        for action in actions(kind, id) {
            let Action { name, method, uri, body, accept, before, after } = action;
            write!(table, "{name:<18}").unwrap();
            for token in &tokens {
                let mut uri = uri.clone();
                if let Some((method, uri_before, body)) = &before {
                    let created = server.send(method, uri_before, &by_admin, body.clone()).await;
                    for field in ["token", "accessor"] {
                        let placeholder = format!("{{{field}}}");
                        if uri.contains(&placeholder) {
                            uri = uri
                                .replace(&placeholder, created.json()[0][field].as_str().unwrap());
                        }
                    }
                }
                let records = server.spooled().len();
                let headers = [("authorization", token.as_str()), ("accept", accept)];
                let reply = server.send(&method, &uri, &headers, body.clone()).await;
                assert!(server.spooled().len() > records, "{name} {uri}: no audit record");
                if let Some((method, uri)) = &after {
                    server.send(method, uri, &by_admin, "").await;
                }
                write!(table, " {:<8}", reply.status.as_u16()).unwrap();
            }
            table = table.trim_end().to_owned() + "\n";
        }
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/http/tables/matrix.txt");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, &table).unwrap();
    }
    let reviewed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        reviewed == table,
        "tables/matrix.txt is out of date; the current results are\n{table}"
    );
}
