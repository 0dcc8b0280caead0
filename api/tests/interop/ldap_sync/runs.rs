//! Runs of the sync: the guard against mass removal, failures, the schedule, lost leadership, and
//! events for Conjur clients.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_api::ldap_sync::{due_ldap_syncs, run_ldap_sync};
use conclave_api_core::ports::RaftRole;
use conclave_domain::types::id::ResourceId;
use http::{Method, StatusCode};
use serde_json::Value;

use super::{BASE_LDIF, LdapSyncFixture, group_ldif, person_ldif, small_directory_ldif};
use crate::mocks::ClosedPort;
use crate::tcp_relay::TcpRelay;

/// The results of the runs whose records were committed with their changes, and then of those in the spool.
fn audited_runs(fixture: &LdapSyncFixture) -> Vec<Value> {
    let chain = fixture.server.state.audit_records(1, 1000, 1 << 20).unwrap();
    let committed = chain.iter().map(|(_, one)| serde_json::from_str::<Value>(&one.text).unwrap());
    let records = committed.chain(fixture.server.audit_records());
    records.filter(|one| one["operation"] == "run").map(|one| one["result"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn default_guard_allows_a_few_removals_unless_nothing_would_remain() {
    let people = ["uid=ann", "uid=ben", "uid=cat", "uid=dan", "uid=eve", "uid=fay"];
    let mut ldif = BASE_LDIF.to_owned();
    ldif.extend((1..).zip(people).map(|(number, name)| person_ldif(&name[4..], number)));
    ldif.extend([group_ldif("all", &people), group_ldif("old", &people[..4])]);
    ldif.extend(["a", "b", "c", "d"].map(|name| group_ldif(name, &people[..2])));
    let fixture = LdapSyncFixture::new(Some(ldif)).await;
    let profiles = ["disable", "delete", "keep"];
    for removal in profiles {
        fixture.add_profile(removal, &[("removal", removal)]).await;
    }
    let expect = async |status: StatusCode, change: &str| {
        for name in profiles {
            let reply = fixture.send(&Method::POST, &format!("/ldap-sync/demo/{name}"), "").await;
            assert_eq!(reply.status, status, "{change}, removal = {name}: {}", reply.text());
        }
    };
    let filter_users = async |filter: &str| {
        for name in profiles {
            fixture.set_annotations(name, &[("user_filter", filter)]).await;
        }
    };
    expect(StatusCode::OK, "the import").await;

    fixture.delete_entry("uid=ann").await;
    expect(StatusCode::OK, "a member of six groups leaves").await;
    let ann = fixture.annotations("user", "ann@ldap-sync-disable").await.unwrap();
    assert_eq!(ann["ldap-sync/disabled"], "true");
    assert_eq!(fixture.annotations("user", "ann@ldap-sync-delete").await, None);
    assert_eq!(fixture.group_members("ldap-sync/keep/a").await, ["user:ben@ldap-sync-keep"]);
    fixture.delete_entry("cn=old").await;
    expect(StatusCode::OK, "a group of three is deleted").await;

    fixture.set_directory_members("all", &["uid=ben"]).await;
    expect(StatusCode::CONFLICT, "four members leave a group").await;
    fixture.set_directory_members("all", &people).await;
    filter_users("(uid=ben)").await;
    expect(StatusCode::CONFLICT, "four users leave").await;
    filter_users("(|(uid=ben)(uid=cat))").await;
    expect(StatusCode::OK, "three users leave").await;

    filter_users("(uid=nobody)").await;
    expect(StatusCode::CONFLICT, "the last two users leave").await;
    filter_users("(|(uid=ben)(uid=cat))").await;
    for group in ["all", "a", "b", "c", "d"] {
        fixture.set_directory_members(group, &["uid=nobody"]).await;
    }
    expect(StatusCode::CONFLICT, "all groups are empty").await;
    fixture.set_directory_members("a", &["uid=cat"]).await;
    expect(StatusCode::OK, "one new membership replaces all others").await;
    fixture.set_directory_members("a", &["uid=nobody"]).await;
    expect(StatusCode::OK, "one person loses the last membership").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn default_guard_stops_a_group_filter_that_loses_a_large_group() {
    let people = ["uid=ann", "uid=ben", "uid=cat", "uid=dan"];
    let mut ldif = BASE_LDIF.to_owned();
    ldif.extend((1..).zip(people).map(|(number, name)| person_ldif(&name[4..], number)));
    ldif.extend([group_ldif("staff", &people), group_ldif("ops", &people[..1])]);
    let fixture = LdapSyncFixture::new(Some(ldif)).await;
    for removal in ["disable", "delete"] {
        fixture.add_profile(removal, &[("removal", removal)]).await;
        fixture.run_sync(removal).await;
        fixture.set_annotations(removal, &[("group_filter", "(cn=ops)")]).await;
        let reply = fixture.send(&Method::POST, &format!("/ldap-sync/demo/{removal}"), "").await;
        assert_eq!(reply.status, StatusCode::CONFLICT, "{removal}: {}", reply.text());
        assert_eq!(fixture.group_members(&format!("ldap-sync/{removal}/staff")).await.len(), 4);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sync_that_fails_or_removes_too_many_users_changes_nothing() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    let settings = [("removal", "delete"), ("page_size", "2"), ("guard_percent", "10")];
    fixture.add_profile("corp", &settings).await;
    assert_eq!(fixture.run_sync("corp").await["outcome"], "applied");
    // One of four users is more than the allowed ten percent.
    fixture.set_directory_members("ops", &["uid=ann"]).await;
    fixture.delete_entry("uid=dan").await;
    let reply = fixture.send(&Method::POST, "/ldap-sync/demo/corp", "").await;
    assert_eq!(reply.status, StatusCode::CONFLICT, "{}", reply.text());
    for part in ["delete 1 of 4 users (dan@ldap-sync-corp)", "guard_percent = 10", "--force"] {
        assert!(reply.text().contains(part), "{}", reply.text());
    }
    assert!(fixture.annotations("user", "dan@ldap-sync-corp").await.is_some());
    assert_eq!(fixture.history("corp").await[0]["outcome"], "stopped");
    assert!(fixture.preview_sync("corp").await["guard"].as_str().unwrap().contains("dan@"));
    // A connection that breaks during the sync, and a server that is down, change nothing except
    // the run history.
    let before = fixture.group_members("ldap-sync/corp/devs").await;
    let relay = TcpRelay::start(fixture.slapd.plain_port).await;
    let uri = format!("ldap://localhost:{}", relay.port);
    fixture.set_annotations("corp", &[("uri", &uri)]).await;
    fixture.preview_sync("corp").await;
    let all = relay.response_bytes();
    for left in [700, all / 2] {
        let relay = TcpRelay::with_byte_limit(fixture.slapd.plain_port, all - left).await;
        let uri = format!("ldap://localhost:{}", relay.port);
        fixture.set_annotations("corp", &[("uri", &uri)]).await;
        let reply = fixture.send(&Method::POST, "/ldap-sync/demo/corp?force=true", "").await;
        assert_eq!(reply.status, StatusCode::BAD_GATEWAY, "{left} of {all}: {}", reply.text());
    }
    let closed = ClosedPort::new();
    let address = closed.address();
    fixture.set_annotations("corp", &[("uri", &format!("ldap://{address}"))]).await;
    let reply = fixture.send(&Method::POST, "/ldap-sync/demo/corp?force=true", "").await;
    assert_eq!(reply.status, StatusCode::BAD_GATEWAY, "{}", reply.text());
    let runs = fixture.history("corp").await;
    assert_eq!((&runs[0]["outcome"], &runs[1]["outcome"]), (&"failed".into(), &"failed".into()));
    assert!(runs[0]["reason"].as_str().unwrap().contains(&address), "{}", runs[0]);
    let records = fixture.server.audit_records();
    let ran = records.iter().rev().find(|one| one["operation"] == "run").unwrap();
    assert_eq!(ran["result"], "failure", "{ran}");
    assert_eq!(fixture.group_members("ldap-sync/corp/devs").await, before);
    assert!(fixture.annotations("user", "dan@ldap-sync-corp").await.is_some());
    // With `force` the guard is skipped.
    fixture.set_annotations("corp", &[("uri", &fixture.slapd.start_tls_url())]).await;
    let previewed = "/ldap-sync/demo/corp?force=true&removed_max=0";
    let reply = fixture.send(&Method::POST, previewed, "").await;
    assert!(reply.text().contains("but 'removed_max' is 0"), "{}", reply.text());
    let run = fixture.send_for_json(&Method::POST, "/ldap-sync/demo/corp?force=true").await;
    assert_eq!(run["removed"].as_u64(), Some(1), "{run}");
    assert_eq!(fixture.annotations("user", "dan@ldap-sync-corp").await, None);
    // Unknown and invalid settings are reported by name.
    for (name, value, part) in [
        ("usre_filter", "(uid=x)", "unknown setting ldap-sync/usre_filter"),
        ("user_filter", "(uid=", "user_filter is not a valid filter"),
        ("removal", "forget", "must be keep, disable or delete"),
        ("guard_percent", "101", "must be a number from 0 to 100"),
        ("connect_type", "plain", "unencrypted connections are not allowed"),
        ("branch", "nowhere", "policy nowhere not found"),
        ("base_dn", "", "ldap-sync/base_dn is not set"),
        ("uri", "dc1.example.com", "uri or host: a server address must start with"),
        ("import_uid_numbers", "yes", "must be true or false"),
    ] {
        let profile = format!("bad-{name}").replace('_', "-");
        fixture.add_profile(&profile, &[(name, value)]).await;
        let reply = fixture.send(&Method::GET, &format!("/ldap-sync/demo/{profile}"), "").await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{name}");
        assert!(reply.text().contains(part), "{name}: {}", reply.text());
    }
    // In the root policy: users that exist already are not taken over.
    fixture.server.load_policy("demo", "- !user ann").await;
    let root = [("branch", "root"), ("removal", "delete")];
    fixture.add_profile("top", &root).await;
    let permit = "- !permit {role: !policy conjur/ldap-sync/top, privileges: [update], resource: !policy root}";
    fixture.server.load_policy("demo", permit).await;
    let run = fixture.run_sync("top").await;
    assert_eq!((run["people"].as_u64(), run["skipped"].as_u64()), (Some(2), Some(2)), "{run}");
    assert_eq!(fixture.group_members("devs").await, ["group:leads", "user:ben"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scheduled_sync_is_due_once_per_interval_even_after_a_failure() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    fixture.add_profile("corp", &[("schedule", "PT1H")]).await;
    fixture.add_profile("by-hand", &[]).await;
    let webservice: ResourceId = "demo:webservice:conjur/ldap-sync/corp".parse().unwrap();
    let due = || -> Vec<ResourceId> {
        due_ldap_syncs(&fixture.server.app).into_iter().map(|due| due.webservice).collect()
    };
    assert_eq!(due(), std::slice::from_ref(&webservice));
    run_ldap_sync(&fixture.server.app, &webservice).await;
    assert!(fixture.annotations("user", "ann@ldap-sync-corp").await.is_some());
    // The time of the last run is in the replicated state, so every node knows it.
    assert_eq!(due(), Vec::<ResourceId>::new());
    fixture.server.clock.advance(Duration::from_mins(59));
    assert_eq!(due(), Vec::<ResourceId>::new());
    fixture.server.clock.advance(Duration::from_mins(2));
    assert_eq!(due(), std::slice::from_ref(&webservice));
    fixture.slapd.signal("KILL");
    run_ldap_sync(&fixture.server.app, &webservice).await;
    assert_eq!(due(), Vec::<ResourceId>::new(), "a failed run is not repeated at once");
    let runs = fixture.history("corp").await;
    assert_eq!((&runs[0]["outcome"], &runs[0]["by"]), (&"failed".into(), &"schedule".into()));
    assert_eq!(runs[1]["outcome"], "applied");
    assert_eq!(audited_runs(&fixture), ["success", "failure"]);
    // An invalid schedule is reported.
    fixture.set_annotations("corp", &[("schedule", "daily")]).await;
    fixture.server.clock.advance(Duration::from_hours(1));
    run_ldap_sync(&fixture.server.app, &webservice).await;
    let message = fixture.server.last_record()["message"].as_str().unwrap().to_owned();
    assert!(message.contains("must be a duration such as PT1H"), "{message}");
    assert_eq!(fixture.history("corp").await[0]["outcome"], "failed");
    assert_eq!(due(), Vec::<ResourceId>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sync_keeps_a_revocation_that_was_made_while_it_read_the_directory() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    fixture.add_profile("corp", &[("schedule", "PT1H")]).await;
    fixture.run_sync("corp").await;
    let webservice: ResourceId = "demo:webservice:conjur/ldap-sync/corp".parse().unwrap();

    fixture.slapd.signal("STOP");
    let mut run = Box::pin(run_ldap_sync(&fixture.server.app, &webservice));
    assert!(futures::poll!(&mut run).is_pending());
    let revoke = "- !revoke {role: !group ops, member: !user dan}";
    let reply =
        fixture.send(&Method::PATCH, "/policies/demo/policy/ldap-sync%2Fcorp", revoke).await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    fixture.slapd.signal("CONT");
    run.await;
    assert_eq!(fixture.group_members("ldap-sync/corp/ops").await, ["user:ann@ldap-sync-corp"]);
    assert_eq!(fixture.history("corp").await[0]["outcome"], "failed");

    // The directory still has the membership when it is read after the revocation.
    fixture.run_sync("corp").await;
    assert_eq!(fixture.group_members("ldap-sync/corp/ops").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sync_is_recorded_even_if_its_node_loses_leadership() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    fixture.add_profile("corp", &[("schedule", "PT1H")]).await;
    let webservice: ResourceId = "demo:webservice:conjur/ldap-sync/corp".parse().unwrap();
    // The node loses leadership while it reads the directory: the new leader will run the sync.
    *fixture.server.consensus.role.lock().unwrap() = RaftRole::Standby;
    run_ldap_sync(&fixture.server.app, &webservice).await;
    *fixture.server.consensus.role.lock().unwrap() = RaftRole::Leader;
    assert_eq!((audited_runs(&fixture), fixture.history("corp").await), (Vec::new(), Vec::new()));
    // The job is aborted after the change was committed, but before its reply arrived.
    fixture.server.consensus.lost_replies.store(u32::MAX, Ordering::SeqCst);
    let (app, due) = (fixture.server.app.clone(), webservice.clone());
    let job = tokio::spawn(async move { run_ldap_sync(&app, &due).await });
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    while fixture.annotations("user", "ann@ldap-sync-corp").await.is_none() {
        assert!(tokio::time::Instant::now() < deadline, "the sync changes nothing");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    job.abort();
    assert!(job.await.unwrap_err().is_cancelled());
    assert_eq!(audited_runs(&fixture), ["success"]);
    fixture.server.consensus.lost_replies.store(0, Ordering::SeqCst);
    while fixture.history("corp").await.is_empty() {
        assert!(tokio::time::Instant::now() < deadline, "the run is not in the history");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(fixture.history("corp").await[0]["outcome"], "applied");
    assert_eq!(audited_runs(&fixture), ["success"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conjur_clients_get_the_sync_policy_as_server_sent_events() {
    let fixture = LdapSyncFixture::new(Some(small_directory_ldif())).await;
    fixture.add_profile("corp", &[]).await;
    let token = fixture.server.auth_header("demo/admin").await;
    let ask = async |accept: &str, name: &str| {
        let uri = format!("/api/ldap-sync/policy?config_name={name}");
        let headers = [("authorization", token.as_str()), ("accept", accept)];
        fixture.server.send(&Method::GET, &uri, &headers, "").await
    };
    assert_eq!(ask("application/json", "corp").await.status, StatusCode::NOT_ACCEPTABLE);
    assert_eq!(ask("text/event-stream", "nowhere").await.status, StatusCode::UNPROCESSABLE_ENTITY);
    let events = async || -> Vec<Value> {
        let reply = ask("text/event-stream", "corp").await;
        assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
        let text = reply.text();
        let events = text.split("\n\n").filter(|event| !event.is_empty());
        events
            .map(|one| serde_json::from_str(one.strip_prefix("data: ").unwrap()).unwrap())
            .collect()
    };
    let received = events().await;
    assert_eq!(received.first().unwrap()["severity"], "info");
    let last = received.last().unwrap();
    assert_eq!(last["ok"], true);
    // The policy in the event can be loaded.
    let policy = last["policy"].as_str().unwrap();
    let reply = fixture.send(&Method::POST, "/policies/demo/policy/ldap-sync%2Fcorp", policy).await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    assert_eq!(fixture.run_sync("corp").await["outcome"], "unchanged");
    fixture.slapd.signal("KILL");
    let received = events().await;
    let last = received.last().unwrap();
    assert_eq!(last["ok"], false);
    assert!(last["error"]["message"].as_str().unwrap().starts_with("LDAP directory error:"));
    // A role that may read but not run the sync gets 403.
    fixture.server.load_policy("demo", "- !user reader\n- !permit {role: !user reader, privileges: [read], resource: !webservice conjur/ldap-sync/corp}").await;
    let token = fixture.server.auth_header("demo/reader").await;
    let headers = [("authorization", token.as_str()), ("accept", "text/event-stream")];
    let uri = "/ldap-sync/policy?config_name=corp";
    assert_eq!(
        fixture.server.send(&Method::GET, uri, &headers, "").await.status,
        StatusCode::FORBIDDEN
    );
    let reply =
        fixture.server.send_as("demo/reader", &Method::POST, "/ldap-sync/demo/corp", "").await;
    assert_eq!(reply.status, StatusCode::FORBIDDEN);
    let reply =
        fixture.server.send_as("demo/reader", &Method::GET, "/ldap-sync/demo/corp/runs", "").await;
    assert_eq!(reply.status, StatusCode::OK);
}
