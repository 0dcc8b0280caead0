//! Limits on the work and output that one request or one client can cause.

use std::fmt::Write as _;
use std::time::Duration;

use conclave_domain::model::feature_level;
use http::{Method, StatusCode};

use crate::harness::TestServer;
use crate::harness::console::{ask, cookie, log_in};

const ROOT: &str = "/policies/demo/policy/root";

/// Groups `g0` to `g{last}`, each a member of the one before.
fn chain_of_groups(last: usize) -> String {
    let mut text = "- !group g0\n".to_owned();
    for at in 1..=last {
        let above = at - 1;
        writeln!(text, "- !group g{at}\n- !grant {{role: !group g{above}, member: !group g{at}}}")
            .unwrap();
    }
    text
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_is_limited_to_64_distinct_words() {
    let server = TestServer::new();
    server.load_policy("demo", "- !webservice conjur/audit").await;
    for route in ["/resources/demo?search", "/audit?paged=true&words", "/audit/records?words"] {
        for (words, status) in [(64, StatusCode::OK), (65, StatusCode::UNPROCESSABLE_ENTITY)] {
            let search: Vec<String> = (0..words).map(|at| format!("w{at}")).collect();
            let uri = format!("{route}={}", search.join("+"));
            assert_eq!(server.send_as("demo/admin", &Method::GET, &uri, "").await.status, status);
        }
        let repeated = format!("{route}={}", "w+".repeat(5_000));
        assert!(
            server.send_as("demo/admin", &Method::GET, &repeated, "").await.status.is_success()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_search_leaves_a_small_audit_record() {
    let server = TestServer::new();
    server.load_policy("demo", "- !webservice conjur/audit").await;
    let long = "n".repeat(58_000);
    for uri in [
        format!("/resources/demo?search={long}"),
        format!("/resources/demo?{}", format!("search={}&", &long[..50]).repeat(900)),
        format!("/roles/demo/user/admin?members&search={long}"),
        format!("/policies/demo/policy/root?limit={long}&limit=10"),
        format!("/audit/records?words={long}"),
    ] {
        let reply = server.send_as("demo/admin", &Method::GET, &uri, "").await;
        let bytes = server.last_record().to_string().len();
        assert!(bytes < 3_000, "{uri:.40}: {} with {bytes} bytes", reply.status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_that_exceeds_a_log_entry_is_refused_like_its_dry_run_until_it_can_be_staged() {
    let server = TestServer::at_level(feature_level::STAGED_CHANGES - 1, |settings| {
        settings.request_time_max = Duration::from_mins(1);
    });
    let privileges: Vec<_> = (0..4_500).map(|at| format!("p{at}")).collect();
    let text = format!(
        "- !group g\n- &long !variable {}\n- !permit {{role: !group g, privileges: [{}], resource: *long}}",
        "v".repeat(4_000),
        privileges.join(", ")
    );
    for uri in [ROOT.to_owned(), format!("{ROOT}?dryRun=true")] {
        let reply = server.send_as("demo/admin", &Method::POST, &uri, text.clone()).await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{uri}");
        assert!(reply.text().contains("16 MiB"), "{:.300}", reply.text());
    }
    server.upgrade();
    server.load_policy("demo", &text).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deep_groups_are_refused_but_those_already_stored_keep_working() {
    let server = TestServer::with_settings(|settings| settings.group_depth_max = 200);
    let permit = "- !variable x\n- !user ann\n- !grant {role: !group g150, member: !user ann}\n\
                  - !permit {role: !group g0, privileges: [read, execute], resource: !variable x}\n";
    server.load_policy("demo", &(chain_of_groups(150) + permit)).await;
    server.set_variable("x", "value").await;
    server.app.change_settings(conclave_api::Settings::default()).unwrap();

    let reply = server.send_as("demo/ann", &Method::GET, "/secrets/demo/variable/x", "").await;
    assert_eq!(reply.text(), "value");
    let reply = server.send_as("demo/admin", &Method::GET, "/access/demo/variable/x", "").await;
    assert!(reply.text().contains("\"is_truncated\":true"), "a chain of 150 grants is cut");
    server
        .load_policy("demo", "- !user bo\n- !grant {role: !group g150, member: !user bo}\n")
        .await;

    let deeper = "- !group more\n- !grant {role: !group g150, member: !group more}\n";
    let reply = server.send_as("demo/admin", &Method::POST, ROOT, deeper).await;
    assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{}", reply.text());
    let reply =
        server.send_as("other/admin", &Method::POST, "/policies/other/policy/root", "- !group a");
    assert_eq!(reply.await.status, StatusCode::CREATED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_route_obeys_the_depth_limit() {
    let server = TestServer::with_settings(|settings| settings.group_depth_max = 5);
    server
        .load_policy("demo", &(chain_of_groups(3) + "- !group a\n- !group b\n- !group c\n"))
        .await;
    let mut statuses = Vec::new();
    for (role, member) in [("g3", "a"), ("a", "b"), ("b", "c")] {
        let uri = format!("/roles/demo/group/{role}?members&member=demo:group:{member}");
        statuses.push(server.send_as("demo/admin", &Method::POST, &uri, "").await.status);
    }
    assert_eq!(statuses[0], StatusCode::NO_CONTENT);
    assert_eq!(statuses[2], StatusCode::UNPROCESSABLE_ENTITY);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_is_limited_by_the_size_of_its_values() {
    let server = TestServer::with_settings(|settings| {
        settings.request_time_max = Duration::from_mins(1);
    });
    let ids: Vec<String> = (0..34).map(|at| format!("v{at}")).collect();
    let policy: Vec<String> = ids.iter().map(|id| format!("- !variable {id}\n")).collect();
    server.load_policy("demo", &policy.concat()).await;
    for id in &ids {
        server.set_variable(id, &"x".repeat(1_000_000)).await;
    }
    for (count, status) in [(2, StatusCode::OK), (34, StatusCode::UNPROCESSABLE_ENTITY)] {
        let named: Vec<_> = ids[..count].iter().map(|id| format!("demo:variable:{id}")).collect();
        let uri = format!("/secrets?variable_ids={}", named.join(","));
        assert_eq!(server.send_as("demo/admin", &Method::GET, &uri, "").await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anonymous_request_with_a_long_name_leaves_a_small_audit_record() {
    let server = TestServer::new();
    let name = "n".repeat(59_000);
    for uri in
        [format!("/authn/demo/{name}/authenticate"), format!("/secrets/demo/variable/{name}")]
    {
        let reply = server.send(&Method::POST, &uri, &[], "key").await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
        let bytes = server.last_record().to_string().len();
        assert!(bytes < 3_000, "{bytes} bytes");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_cannot_have_more_waiting_requests_than_its_limit() {
    let server = TestServer::with_settings(|settings| settings.waiting_per_client_max = 1);
    server.load_policy("demo", "- !user ann\n").await;
    let now = server.send_as("demo/admin", &Method::GET, "/changes", "").await.json();
    let uri = format!("/changes?after={}", now["cursor"].as_str().unwrap());
    let wait = || server.send_as("demo/ann", &Method::GET, &uri, "");
    // The cursor of a role that reads neither the audit trail nor the cluster's status.
    let own = wait().await.json();
    let uri = format!("/changes?after={}", own["cursor"].as_str().unwrap());
    let wait = || server.send_as("demo/ann", &Method::GET, &uri, "");
    let first_answer = tokio::select! { reply = wait() => reply, reply = wait() => reply };
    assert_eq!(first_answer.status, StatusCode::TOO_MANY_REQUESTS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_request_is_refused_if_its_session_ends_meanwhile() {
    let server = TestServer::new();
    server.load_policy("demo", "- !user ann\n").await;
    let ann = serde_json::json!({ "login": "ann", "password": server.api_key("demo/ann") });
    let cookie = cookie(&log_in(&server, &ann).await);
    let now = ask(&server, &cookie, "/ui/api/changes").await.json();
    let uri = format!("/ui/api/changes?after={}", now["cursor"].as_str().unwrap());
    let mut waiting = std::pin::pin!(ask(&server, &cookie, &uri));
    assert!(futures::poll!(&mut waiting).is_pending());
    let rotation = "/authn/demo/api_key?role=user:ann";
    assert!(server.send_as("demo/admin", &Method::PUT, rotation, "").await.status.is_success());
    server.load_policy("demo", "- !variable news\n").await;
    assert_eq!(waiting.await.status, StatusCode::UNAUTHORIZED);
}
