//! Requests for temporary access, their approvals and their expiry.

use std::time::Duration;

use conclave_api_core::ports::Clock as _;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::model::access_request::{AccessCommand, Confirmation};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::{NEWEST, TEMPORARY_ACCESS};
use conclave_domain::model::webhook::PENDING_MAX;
use conclave_domain::rules::access_request::due;
use conclave_domain::types::id::AccountName;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};

const ROOT: &str = "/policies/demo/policy/root";
const SECRET: &str = "/secrets/demo/variable/key";
const TTL: Duration = Duration::from_mins(1);
const REASON: &str = "<b>Incident</b>\n\u{1b}[2J";
const POLICY: &str = "
- [!user eng, !user ann, !user ben, !user stranger, !host bot, !variable key, !webservice conjur/audit]
- !user {id: puppet, owner: !user eng}
- [!user boss, !user keeper, !user {id: deputy, owner: !user ann}]
- !group {id: prod, owner: !user keeper, annotations: {access/max-ttl: PT4H, access/approvals: 2}}
- !group {id: leads, annotations: {access/max-ttl: PT4H, access/approvals: 0}}
- !permit {role: !user boss, privilege: update, resource: !user eng}
- !permit {role: !user keeper, privilege: update, resource: !user eng}
- !permit {roles: [!user eng, !host bot], privilege: request, resource: !group prod}
- !permit {role: !user stranger, privilege: request, resource: !group leads}
- !permit {role: !group leads, privilege: approve, resource: !group prod}
- !grant {role: !group leads, members: [!user eng, !user ann, !user ben, !user puppet, !user boss, !user deputy, !host bot]}
- !permit {role: !group prod, privileges: [read, execute], resource: !variable key}
";

struct Team(TestServer);

impl Team {
    async fn at_level(level: u32) -> Self {
        let server = TestServer::at_level(level, |settings| {
            settings.request_time_max = Duration::from_mins(1);
        });
        server.load_policy("demo", POLICY).await;
        server.set_variable("key", "value").await;
        Self(server)
    }

    async fn new() -> Self {
        Self::at_level(NEWEST).await
    }

    async fn send(&self, who: &str, method: Method, uri: &str, body: &str) -> Reply {
        self.0.send_as(&format!("demo/{who}"), &method, uri, body.to_owned()).await
    }

    async fn get(&self, who: &str, uri: &str) -> Value {
        let reply = self.send(who, Method::GET, uri, "").await;
        assert_eq!(reply.status, 200, "{uri}: {}", reply.text());
        reply.json()
    }

    async fn load(&self, method: Method, text: &str) -> u64 {
        let reply = self.send("admin", method, ROOT, text).await;
        assert_eq!(reply.status, 201, "{}", reply.text());
        self.0.remember_api_keys(&reply);
        self.0.state.applied_index()
    }

    async fn create(&self, who: &str, body: Value) -> Reply {
        self.send(who, Method::POST, "/requests/demo", &body.to_string()).await
    }

    /// Returns the path of the request.
    async fn request(&self, who: &str, group: &str) -> String {
        let reply = self
            .create(who, json!({ "group": group, "ttl": TTL.as_secs(), "reason": REASON }))
            .await;
        assert_eq!(reply.status, 201, "{}", reply.text());
        format!("/requests/demo/{}", reply.json()["id"].as_str().unwrap())
    }

    /// The new status of the request, or the status code of the refusal.
    async fn act(&self, who: &str, action: &str, request: &str) -> String {
        let reply = self.send(who, Method::POST, &format!("{request}/{action}"), "").await;
        if reply.status == 200 {
            reply.json()["status"].as_str().unwrap().to_owned()
        } else {
            reply.status.as_str().to_owned()
        }
    }

    async fn start_membership(&self) -> String {
        let request = self.request("eng", "prod").await;
        assert_eq!(self.act("ann", "approve", &request).await, "pending");
        assert_eq!(self.act("ben", "approve", &request).await, "active");
        request
    }

    async fn can_read(&self) -> bool {
        self.send("eng", Method::GET, SECRET, "").await.status == 200
    }

    /// Does what the leader's job does.
    fn expire(&self) {
        let now = self.0.clock.now();
        let keys =
            self.0.state.read(|view| due(view.state, now).map(|(key, _)| key.clone()).collect());
        self.0.propose(Actor::Node, Command::Access(AccessCommand::Expire(keys)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_approvals_by_independent_users_count() {
    let team = Team::new().await;
    let request = team.request("eng", "prod").await;
    assert_eq!(team.act("stranger", "approve", &request).await, "404");
    team.request("stranger", "leads").await;
    for (who, result) in [
        ("eng", "422"),
        ("host/bot", "422"),
        ("puppet", "422"),
        ("boss", "422"),
        ("stranger", "422"),
        ("ann", "pending"),
        ("ann", "pending"),
        ("deputy", "422"),
    ] {
        assert_eq!(team.act(who, "approve", &request).await, result, "{who}");
        assert!(!team.can_read().await, "{who}");
    }
    // The owner of the group gains nothing by acting as the requester.
    assert_eq!(team.act("keeper", "approve", &request).await, "active");
    assert_eq!(
        team.get("eng", &request).await["approvers"],
        json!(["demo:user:ann", "demo:user:keeper"])
    );
    assert!(team.can_read().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_approval_checks_everything_again() {
    for (change, result) in [
        ("- !revoke {role: !group leads, members: [!user ann, !user deputy]}", "pending"),
        ("- !user {id: ann, restricted_to: [0.0.0.0/32]}", "pending"),
        ("- !permit {role: !user eng, privilege: update, resource: !user ann}", "pending"),
        ("- !group {id: prod, annotations: {access/approvals: 3}}", "pending"),
        ("- !group {id: prod, annotations: {access/approvals: two}}", "422"),
        ("- !group {id: prod, annotations: {access/max-ttl: PT30S}}", "422"),
        ("- !deny {role: !user eng, privilege: request, resource: !group prod}", "422"),
    ] {
        let team = Team::new().await;
        let request = team.request("eng", "prod").await;
        assert_eq!(team.act("ann", "approve", &request).await, "pending");
        team.load(Method::PATCH, change).await;
        assert_eq!(team.act("ben", "approve", &request).await, result, "{change}");
        assert!(!team.can_read().await, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_starts_at_the_last_approval_and_a_request_lapses_after_a_day() {
    let team = Team::new().await;
    let [early, late] = [team.request("eng", "prod").await, team.request("eng", "prod").await];
    team.0.clock.advance(Duration::from_hours(23));
    for (who, request) in [("ann", &late), ("ann", &early), ("ben", &early)] {
        team.act(who, "approve", request).await;
    }
    team.0.clock.advance(Duration::from_secs(59));
    assert!(team.can_read().await);
    team.0.clock.advance(Duration::from_secs(1));
    assert!(!team.can_read().await);
    team.0.clock.advance(Duration::from_hours(1));
    assert_eq!(team.act("ben", "approve", &late).await, "422");
    team.expire();
    team.0.clock.set_back(Duration::from_hours(2));
    assert_eq!(team.get("eng", &late).await["status"], "lapsed");
    assert_eq!(team.get("eng", &early).await["status"], "expired");
    assert!(!team.can_read().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn temporary_and_permanent_memberships_are_independent() {
    let team = Team::new().await;
    team.start_membership().await;
    team.load(Method::PUT, POLICY).await;
    assert!(team.can_read().await);
    team.load(Method::POST, "- !grant {role: !group prod, member: !user eng}").await;
    let expiries = async || {
        let members = team.get("admin", "/roles/demo/group/prod?members").await;
        let own = members.as_array().unwrap().iter().filter(|row| row["member"] == "demo:user:eng");
        own.map(|row| row["expires_at"].is_string()).collect::<Vec<_>>()
    };
    assert_eq!(expiries().await, [false, true]);
    team.0.clock.advance(TTL);
    team.expire();
    assert_eq!(expiries().await, [false]);
    assert!(team.can_read().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_that_has_ended_never_comes_back() {
    for way in ["end", "disable", "!user eng", "!group prod"] {
        let team = Team::new().await;
        let request = team.start_membership().await;
        let set_disabled = async |disabled: bool| {
            team.send(
                "admin",
                Method::PATCH,
                "/users/demo/eng",
                &json!({ "disabled": disabled }).to_string(),
            )
            .await
        };
        match way {
            "end" => assert_eq!(team.act("eng", "end", &request).await, "ended"),
            "disable" => assert_eq!(set_disabled(true).await.status, 200),
            _ => drop(team.load(Method::PATCH, &format!("- !delete {{record: {way}}}")).await),
        }
        let undo = format!("/undo/demo/{}", team.0.state.applied_index());
        let undone = team.send("admin", Method::POST, &undo, "").await;
        assert_eq!(undone.status.is_success(), way.starts_with('!'), "{way}: {}", undone.text());
        assert_eq!(set_disabled(false).await.status, 200);
        assert_ne!(team.act("ben", "approve", &request).await, "active", "{way}");
        assert!(!team.can_read().await, "{way}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn journal_and_event_stream_show_the_period() {
    let team = Team::new().await;
    let before = team.0.state.applied_index();
    team.start_membership().await;
    let during = team.0.state.applied_index();
    team.0.set_variable("key", "second").await;
    let events = async |who: &str, after: u64| {
        let token = team.0.auth_header(&format!("demo/{who}")).await;
        let headers = [("authorization", token.as_str()), ("accept", "application/json")];
        team.0.send(&Method::GET, &format!("/events?after={after}"), &headers, "").await.text()
    };
    assert!(events("eng", during).await.contains("secret-version-added"));
    for (who, is_told) in [("eng", true), ("ann", true), ("stranger", false)] {
        assert_eq!(events(who, before).await.contains("access-requested"), is_told, "{who}");
    }
    team.0.clock.advance(TTL);
    team.expire();
    let after = team.0.state.applied_index();
    team.0.set_variable("key", "third").await;
    let seen = events("eng", after - 1).await;
    assert!(seen.contains("access-changed") && !seen.contains("secret-version-added"), "{seen}");

    let grant = async |at: u64| {
        let roles =
            team.get("admin", &format!("/access/demo/variable/key?at={at}")).await["roles"].take();
        let own = roles.as_array().unwrap().iter().find(|one| one["role"] == "demo:user:eng");
        own.map(|one| one["chain"][0]["temporary"].clone())
    };
    assert_eq!([grant(before).await, grant(after).await], [None, None]);
    let found = grant(during).await.unwrap();
    assert_eq!(
        (&found["reason"], &found["approvers"]),
        (&json!(REASON), &json!(["demo:user:ann", "demo:user:ben"]))
    );
    let diff = team.get("admin", &format!("/diff/demo?from={before}&to={during}")).await;
    assert!(diff.to_string().contains("temporary-membership"), "{diff}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approver_sees_the_gain_before_and_the_fetched_secrets_afterward() {
    let team = Team::new().await;
    let request = team.request("eng", "prod").await;
    let shown = team.get("ann", &request).await;
    assert!(shown["access"].to_string().contains("demo:variable:key"), "{shown}");
    assert_eq!(shown["warnings"], json!([]));
    team.load(
        Method::POST,
        "- !permit {role: !group prod, privilege: update, resource: !host bot}",
    )
    .await;
    assert_eq!(team.get("ann", &request).await["warnings"].as_array().unwrap().len(), 1);
    assert_eq!(team.act("ann", "deny", &request).await, "denied");

    let request = team.start_membership().await;
    assert!(team.can_read().await);
    team.0.append_audit_records(
        &team.0.audit_records().iter().map(Value::to_string).collect::<Vec<_>>(),
    );
    assert_eq!(team.get("ann", &request).await["fetched"], json!(["demo:variable:key"]));
    assert_eq!(team.get("stranger", "/requests/demo?all=true").await["count"], 0);
    assert!(
        team.get("admin", "/roles/demo/group/prod?graph")
            .await
            .to_string()
            .contains("demo:user:eng")
    );

    let warnings =
        async |request: &str| team.get("ann", request).await["warnings"].as_array().unwrap().len();
    let extension = team.request("eng", "prod").await;
    let before = warnings(&extension).await;
    team.act("ben", "approve", &extension).await;
    team.load(Method::PATCH, "- !revoke {role: !group leads, member: !user ben}").await;
    assert_eq!(team.get("ann", &extension).await["approvers"], json!([]));
    assert_eq!([before, warnings(&extension).await], [2, 3]);

    team.0.clock.advance(TTL * 2);
    let at = format!("/access/demo/variable/key?at={}", milliseconds(team.0.clock.now()));
    assert!(!team.get("admin", &at).await.to_string().contains("demo:user:eng"));
    team.load(Method::PATCH, "- !delete {record: !variable key}").await;
    assert_eq!(team.get("admin", &request).await["fetched"], json!(["demo:variable:key"]));
    assert_eq!(
        (team.get("ann", &request).await["fetched"].take(), warnings(&request).await),
        (json!([]), 1)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_without_approval_is_audited_as_a_warning() {
    let team = Team::new().await;
    let severity = || team.0.last_record()["priority"].as_u64().unwrap() % 8;
    team.request("eng", "prod").await;
    assert_eq!(severity(), 5);
    team.request("stranger", "leads").await;
    assert_eq!(severity(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_beyond_the_limits_are_refused() {
    let team = Team::new().await;
    for (who, body, status) in [
        ("eng", json!({ "group": "prod", "ttl": 4 * 3600 + 1, "reason": "x" }), 422),
        ("eng", json!({ "group": "prod", "ttl": 0, "reason": "x" }), 422),
        ("eng", json!({ "group": "prod", "ttl": 60, "reason": " " }), 422),
        ("eng", json!({ "group": "prod", "ttl": 60, "reason": "x".repeat(1001) }), 422),
        ("eng", json!({ "group": "prod", "ttl": 60, "member": "user:eng" }), 403),
        ("ann", json!({ "group": "prod", "ttl": 60, "reason": "x" }), 403),
        ("stranger", json!({ "group": "prod", "ttl": 60, "reason": "x" }), 404),
        ("admin", json!({ "group": "prod", "ttl": 60, "member": "group:leads" }), 422),
        ("admin", json!({ "group": "prod", "ttl": 30 * 86_400, "member": "user:ann" }), 201),
    ] {
        assert_eq!(team.create(who, body.clone()).await.status, status, "{who}: {body}");
    }
    for _ in 0..10 {
        team.request("host/bot", "prod").await;
    }
    assert_eq!(
        team.create("host/bot", json!({ "group": "prod", "ttl": 60, "reason": "x" })).await.status,
        422
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_with_an_older_member_grants_nothing() {
    let team = Team::at_level(TEMPORARY_ACCESS - 1).await;
    let reply =
        team.create("admin", json!({ "group": "prod", "ttl": 60, "member": "user:eng" })).await;
    assert!(!reply.status.is_success() && !team.can_read().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn control_through_another_host_or_a_host_factory_voids_an_approval() {
    let team = Team::new().await;
    let policy = "
- [!host relay, !layer agents, !host-factory {id: hf, layers: !layer agents}]
- !host {id: agent, owner: !host-factory hf}
- !permit {role: !user eng, privilege: update, resource: !host relay}
- !permit {role: !host relay, privilege: update, resource: !user ben}
- !permit {role: !user ann, privilege: execute, resource: !host-factory hf}
- !permit {role: !host agent, privilege: request, resource: !group prod}";
    team.load(Method::POST, policy).await;
    for (member, dependent, independent) in [("eng", "ben", "ann"), ("host/agent", "ann", "ben")] {
        let request = team.request(member, "prod").await;
        assert_eq!(team.act(dependent, "approve", &request).await, "422", "{member}");
        assert_eq!(team.act(independent, "approve", &request).await, "pending", "{member}");
    }
    let applied = team.0.state.applied_index();
    assert_eq!(team.create("ann", json!({ "group": "prod", "ttl": 0 })).await.status, 403);
    assert_eq!(team.0.state.applied_index(), applied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn control_through_a_future_host_or_membership_voids_an_approval() {
    let through_factory = "
- [!layer admins, !host-factory {id: hf, layers: !layer admins}]
- !permit {role: !user eng, privilege: execute, resource: !host-factory hf}
- !permit {role: !layer admins, privilege: update, resource: !user ben}";
    let through_policy = "
- !permit {role: !user eng, privilege: create, resource: !policy desk}
- !permit {role: !group desk/admins, privilege: update, resource: !user ben}";
    for policy in [through_factory, through_policy] {
        let team = Team::new().await;
        team.load(Method::POST, "- !policy desk").await;
        team.send("admin", Method::POST, "/policies/demo/policy/desk", "- !group admins").await;
        team.load(Method::POST, policy).await;
        let request = team.request("eng", "prod").await;
        assert_eq!(team.act("ben", "approve", &request).await, "422", "{policy}");
        assert_eq!(team.act("ann", "approve", &request).await, "pending", "{policy}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_warns_about_a_wrong_annotation_and_about_deleted_requests() {
    let team = Team::new().await;
    let request = team.request("eng", "prod").await;
    let misspelled = "- !group {id: prod, annotations: {access/aprovals: 3}}";
    for (text, count) in [
        ("- !group {id: prod, annotations: {access/max-ttl: 2h}}", 0),
        ("- !group {id: prod, annotations: {access/max-ttl: 4 hours}}", 1),
        (misspelled, 1),
        ("- !group {id: prod, annotations: {Acess_approvals: 3}}", 1),
        ("- !group {id: prod, annotations: {approvals: 3}}", 1),
        ("- !group {id: prod, annotations: {access-level: high}}", 0),
        ("- !group {id: board, annotations: {approvals: weekly}}", 0),
        ("- !delete {record: !group leads}", 0),
        ("- !delete {record: !group prod}", 1),
    ] {
        let reply = team.send("admin", Method::PATCH, &format!("{ROOT}?dryRun=true"), text).await;
        assert_eq!(reply.json()["warnings"].as_array().map_or(0, Vec::len), count, "{text}");
    }
    team.load(Method::PATCH, misspelled).await;
    assert_eq!(team.act("ann", "approve", &request).await, "422");
    // An update keeps the misspelled annotation.
    let corrected = "- !group {id: prod, annotations: {access/approvals: 3}}";
    let reply = team.send("admin", Method::PATCH, ROOT, corrected).await;
    assert!(reply.json()["warnings"][0].as_str().unwrap().contains("access/aprovals"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_approver_learns_why_an_approval_was_dropped() {
    for level in [TEMPORARY_ACCESS, NEWEST] {
        let mut causes = Vec::new();
        for change in [
            "- !revoke {role: !group leads, members: [!user ann, !user deputy]}",
            "- !user {id: ann, restricted_to: [0.0.0.0/32]}",
            "- !permit {role: !user eng, privilege: update, resource: !user ann}",
        ] {
            let team = Team::at_level(level).await;
            let request = team.request("eng", "prod").await;
            assert_eq!(team.act("ann", "approve", &request).await, "pending");
            team.load(Method::PATCH, change).await;
            let shown = team.get("ben", &request).await["warnings"].take();
            assert!(shown[0].as_str().unwrap().contains("demo:user:ann"), "{shown}");
            let reply = team.send("ben", Method::POST, &format!("{request}/approve"), "").await;
            assert_eq!(reply.json()["warnings"], shown);
            assert!(!causes.contains(&shown), "{shown}");
            causes.push(shown);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn confirmation_adds_no_group() {
    let team = Team::new().await;
    team.request("eng", "prod").await;
    let stored = || {
        team.0.state.read(|view| {
            let (key, request) = view.state.access_requests().open().next().unwrap();
            (key.clone(), request.clone())
        })
    };
    let (key, before) = stored();
    let groups = ["demo:user:eng", "demo:user:ann"]
        .map(|user| (user.parse().unwrap(), vec!["demo:group:prod".parse().unwrap()]));
    let confirmation = Confirmation { based_on: before.changed_in, groups: groups.into() };
    team.0.propose(
        Actor::Role("demo:user:ann".parse().unwrap()),
        Command::Access(AccessCommand::ApproveConfirmed(key, confirmation)),
    );
    let (_, after) = stored();
    assert_eq!((after.groups.len(), after.approvals[0].groups.len()), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approver_counts_again_once_another_administrator_has_replaced_the_issued_key() {
    let team = Team::new().await;
    let request = team.request("eng", "prod").await;
    let rotate = async |who: &str| {
        let reply = team.send(who, Method::PUT, "/authn/demo/api_key?role=user:ben", "").await;
        assert_eq!(reply.status, 200, "{}", reply.text());
        team.0.api_keys.lock().unwrap().insert("demo/ben".to_owned(), reply.text());
    };
    let permit = "{role: !user eng, privilege: update, resource: !user ben}";
    team.load(Method::PATCH, &format!("- !permit {permit}")).await;
    rotate("eng").await;
    team.load(Method::PATCH, &format!("- !deny {permit}")).await;
    assert_eq!(team.act("ben", "approve", &request).await, "422");
    rotate("admin").await;
    assert_eq!(team.act("ben", "approve", &request).await, "pending");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_waits_only_for_those_whose_approval_would_count() {
    let team = Team::new().await;
    let request = team.request("eng", "prod").await;
    let waits_for = async || {
        let mut counted = Vec::new();
        for who in ["admin", "ann", "ben", "boss", "deputy", "eng", "keeper", "puppet", "stranger"]
        {
            if team.get(who, "/requests/demo").await["to_approve"] == 1 {
                counted.push(who);
            }
        }
        let listed = team.get("eng", &request).await["possible_approvers"]["users"].clone();
        let users: Vec<_> = counted.iter().map(|who| format!("demo:user:{who}")).collect();
        assert_eq!(listed, if users.is_empty() { Value::Null } else { json!(users) });
        counted
    };
    assert_eq!(waits_for().await, ["admin", "ann", "ben", "deputy", "keeper"]);
    assert_eq!(team.get("host/bot", "/requests/demo").await["to_approve"], 0);
    team.act("ben", "approve", &request).await;
    assert_eq!(waits_for().await, ["admin", "ann", "deputy", "keeper"]);
    team.0.clock.advance(Duration::from_hours(24));
    assert_eq!(waits_for().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reason_of_a_denial_is_shown_and_audited_and_is_deleted_with_its_request() {
    let team = Team::new().await;
    let request = team.request("eng", "prod").await;
    let deny = async |who: &str, reason: Value| {
        let body = json!({ "reason": reason }).to_string();
        team.send(who, Method::POST, &format!("{request}/deny"), &body).await.status
    };
    assert_eq!(deny("ann", json!("x".repeat(1001))).await, 422);
    assert_eq!(deny("ann", json!(1)).await, 422);
    assert_eq!(deny("stranger", json!("mine")).await, 404);
    assert_eq!(deny("ann", json!(REASON)).await, 200);
    let record = team.0.last_record();
    assert!(record["message"].as_str().unwrap().contains("<b>Incident</b>"), "{record}");
    assert_eq!(deny("ben", json!("too late")).await, 422);
    assert_eq!(team.get("eng", &request).await["denial_reason"], REASON);

    let key = team.0.state.read(|view| {
        view.state.access_requests().of_account(&AccountName::new("demo").unwrap())[0].0.clone()
    });
    team.load(Method::PATCH, "- !delete {record: !group prod}").await;
    assert!(team.0.state.read(|view| view.state.denial_reason(&key).is_none()));
}

const WEBHOOKS: &str = "/request-webhooks/demo";

impl Team {
    async fn set_webhook(&self, who: &str, group: &str, changes: Value) -> Reply {
        let mut body = json!({
            "url": "https://chat.invalid/canary",
            "signing_key": format!("whsec_{}", "canaryAA".repeat(4)),
            "console_url": "https://conclave.invalid/ui/",
        });
        body.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        self.send(who, Method::PUT, &format!("{WEBHOOKS}/{group}"), &body.to_string()).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn webhook_is_managed_by_those_who_read_the_reasons_and_never_reveals_its_secrets() {
    let team = Team::new().await;
    team.load(
        Method::PATCH,
        "- !permit {role: !user stranger, privilege: update, resource: !group prod}",
    )
    .await;
    for (who, group, status) in [
        ("ann", "prod", 403),
        ("stranger", "prod", 403),
        ("keeper", "leads", 404),
        ("admin", "none", 404),
    ] {
        assert_eq!(team.set_webhook(who, group, json!({})).await.status, status, "{who}");
    }
    for bad in [
        json!({ "url": "http://chat.invalid/canary" }),
        json!({ "url": "https://user:canary@chat.invalid/" }),
        json!({ "url": "https://discord.com/api/webhooks/1/canary" }),
        json!({ "signing_key": "whsec_canaryAA" }),
        json!({ "format": "canary" }),
        json!({ "ca_cert": "canary" }),
        json!({ "console_url": "https://conclave.invalid/<!channel>" }),
    ] {
        let reply = team.set_webhook("keeper", "prod", bad.clone()).await;
        assert!(reply.status == 422 && !reply.text().contains("canary"), "{bad}: {}", reply.text());
    }
    let teams = json!({ "url": "https://a.westus.logic.azure.com/canary" });
    assert_eq!(team.set_webhook("keeper", "prod", teams).await.json()["format"], "teams");
    assert_eq!(team.set_webhook("keeper", "prod", json!({})).await.json()["format"], "text");
    let listed = team.get("admin", WEBHOOKS).await;
    assert_eq!(listed["webhooks"][0]["created_by"], "demo:user:keeper");
    assert!(!format!("{listed} {:?}", team.0.audit_records_after(0)).contains("canary"));
    assert_eq!(team.get("ann", WEBHOOKS).await["webhooks"], json!([]));

    // A later group of the same name does not inherit it.
    team.load(Method::PATCH, "- !delete {record: !group prod}").await;
    team.load(Method::PATCH, "- !group prod").await;
    assert_eq!(team.get("admin", WEBHOOKS).await["webhooks"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_request_and_outcome_adds_one_message_up_to_the_limit() {
    let team = Team::new().await;
    let counts = async |place: usize| {
        let webhook = &team.get("admin", WEBHOOKS).await["webhooks"][place];
        ["pending", "discarded"].map(|field| webhook[field].as_u64().unwrap())
    };
    for group in ["leads", "prod"] {
        assert_eq!(team.set_webhook("admin", group, json!({})).await.status, 200);
    }
    let request = team.start_membership().await;
    team.act("eng", "end", &request).await;
    assert_eq!(counts(1).await, [2, 0]);
    team.request("eng", "prod").await;
    team.0.clock.advance(Duration::from_hours(24));
    team.expire();
    assert_eq!(counts(1).await, [4, 0]);
    for _ in 0..=PENDING_MAX {
        team.request("stranger", "leads").await;
    }
    assert_eq!((counts(0).await, counts(1).await), ([PENDING_MAX as u64, 1], [4, 0]));
}
