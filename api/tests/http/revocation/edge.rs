//! An edge follows the sequences of the model, mixed with steps that change its part. Whenever it is in sync,
//! [`Check`] compares it with the server.

use std::cell::RefCell;
use std::collections::BTreeSet;

use conclave_domain::access::rbac::holds;
use conclave_domain::model::derived::Kind;
use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::Credential;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::json;

use super::credentials::{Holder, Secret};
use super::edge_check::{Check, Counts, Fault};
use super::edge_link::{Delivery, Link};
use super::steps::{Branch, Step, step};
use super::world::{World, id, user};
use super::{SEQUENCES_MAX, runtime};

const ROLES: &str = "
- !policy {id: a, owner: !user ann, annotations: {kv/version: '2', kv/deletion: vault}}
- [!host edge, !group edges, !group on-call, !group team]
- [!webservice conjur/authn-jwt/e, !variable conjur/authn-jwt/e/issuer, !group conjur/authn-jwt/e/groups/g]
- !grant {role: !group edges, member: !host edge}
";
const FIRST_PART: &str = "
- !permit {role: !host edge, privilege: execute, resource: [!variable a/x, !folder a/kv ]}
- !permit {role: !group edges, privilege: execute, resource: [!variable b/x, !folder a/d ]}
- !permit {role: !host edge, privilege: serve, resource: !policy a}
- !permit {role: !host a/h, privilege: execute, resource: !folder a/kv }
- !permit {role: !group edges, privilege: serve, resource: !webservice conjur/authn-jwt/e}
- !permit {role: [!group team, !group on-call, !host b/h], privilege: authenticate, resource: !webservice conjur/authn-jwt/e}
";
const GRANTEES: [&str; 5] =
    ["!host edge", "!host edge", "!group edges", "!group team", "!group on-call"];
const PERMITS: [(&str, &str); 18] = [
    ("execute", "!variable a/x"),
    ("execute", "!variable b/x"),
    ("execute", "!variable b/kv/k"),
    ("execute", "!folder a"),
    ("execute", "!folder a/d"),
    ("execute", "!folder a/kv"),
    ("execute", "!folder 'b/.'"),
    ("execute", "!folder 'b/./*'"),
    ("read", "!folder b"),
    ("serve", "!policy a"),
    ("serve", "!policy a"),
    ("serve", "!policy b"),
    ("serve", "!policy root"),
    ("serve", "!host b/h"),
    ("serve", "!host-factory b/f"),
    ("serve", "!group team"),
    ("serve", "!webservice conjur/authn-jwt/e"),
    ("authenticate", "!webservice conjur/authn-jwt/e"),
];
/// Records and their new owners.
const OWNERSHIPS: [(&str, &str); 6] = [
    ("!group {id: team", "!host a/h"),
    ("!group {id: team", "!user admin"),
    ("!group {id: on-call", "!group edges"),
    ("!webservice {id: conjur/authn-jwt/e", "!host a/h"),
    ("!webservice {id: conjur/authn-jwt/e", "!user eve"),
    ("!variable {id: conjur/authn-jwt/e/issuer", "!user ben"),
];
const MEMBERSHIPS: [(&str, &str); 6] = [
    ("edges", "!host edge"),
    ("team", "!host a/h"),
    ("team", "!host b/h"),
    ("team", "!group on-call"),
    ("team", "!group edges"),
    ("team", "!group conjur/authn-jwt/e/groups/g"),
];
/// The method, URI and body of requests that change the JWT service, or the logins to it.
const JWT_REQUESTS: [(&str, &str, &str); 5] = [
    ("PATCH", "/authn-jwt/e/demo?enabled=false", ""),
    ("PATCH", "/authn-jwt/e/demo?enabled=true", ""),
    ("POST", "/secrets/demo/variable/conjur%2Fauthn-jwt%2Fe%2Fissuer", "https://issuer.example"),
    ("PATCH", "/policies/demo/policy/a", "- !host {id: h, annotations: {authn-jwt/e/sub: one}}"),
    ("PATCH", "/policies/demo/policy/a", "- !host {id: h, annotations: {authn-jwt/e/sub: two}}"),
];
/// The method, endpoint and body of requests for the KV path of a branch.
const KV_REQUESTS: [(&str, &str, &str); 7] = [
    ("POST", "data", r#"{"data": {"k": "same"}}"#),
    ("POST", "data", r#"{"data": {"k": "same", "other": "1"}}"#),
    ("DELETE", "data", ""),
    ("POST", "delete", r#"{"versions": [1]}"#),
    ("POST", "undelete", r#"{"versions": [1, 2]}"#),
    ("POST", "destroy", r#"{"versions": [1]}"#),
    ("POST", "metadata", r#"{"custom_metadata": {"team": "shop"}}"#),
];

type Pair = (&'static str, &'static str);

#[derive(Debug, Clone, Copy)]
enum EdgeStep {
    Model(Step),
    /// `permit` or `deny`, the role, and the privilege with its resource.
    Permit(&'static str, &'static str, Pair),
    /// `grant` or `revoke`, and the group with its member.
    Grant(&'static str, Pair),
    Own(Pair),
    /// Makes a host a member of `on-call` for some seconds. Every request takes one.
    Temporary(&'static str, u32),
    SetDisabled(Branch, bool),
    Kv(Branch, (&'static str, &'static str, &'static str)),
    Jwt((&'static str, &'static str, &'static str)),
}

fn sequence() -> impl Strategy<Value = Vec<(EdgeStep, Delivery)>> {
    let branch = || select(&["a", "a", "b"][..]);
    let permit =
        (select(&["permit", "permit", "deny"][..]), select(&GRANTEES[..]), select(&PERMITS[..]));
    let grant = (select(&["grant", "grant", "revoke"][..]), select(&MEMBERSHIPS[..]));
    let temporary = (select(&["a/h", "a/h", "b/h", "edge"][..]), 2..20_u32);
    let one = prop_oneof![
        24 => step().prop_map(EdgeStep::Model),
        10 => permit.prop_map(|(verb, role, what)| EdgeStep::Permit(verb, role, what)),
        3 => grant.prop_map(|(verb, membership)| EdgeStep::Grant(verb, membership)),
        2 => select(&OWNERSHIPS[..]).prop_map(EdgeStep::Own),
        3 => temporary.prop_map(|(host, seconds)| EdgeStep::Temporary(host, seconds)),
        2 => (branch(), any::<bool>()).prop_map(|(branch, to)| EdgeStep::SetDisabled(branch, to)),
        6 => (branch(), select(&KV_REQUESTS[..])).prop_map(|(branch, one)| EdgeStep::Kv(branch, one)),
        3 => select(&JWT_REQUESTS[..]).prop_map(EdgeStep::Jwt),
    ];
    let delivery = prop_oneof![
        16 => Just(Delivery::Complete),
        2 => Just(Delivery::Slow),
        1 => Just(Delivery::Broken),
        1 => Just(Delivery::Restart),
    ];
    prop::collection::vec((one, delivery), 0..40)
}

async fn take(world: &mut World, step: EdgeStep) {
    let admin = user("admin");
    match step {
        // The model expects a new binding to work.
        EdgeStep::Model(Step::Obtain(
            Secret::Derived(Kind::AssignedAcmeAccount),
            Holder::Host(branch),
        )) if world
            .now
            .state
            .credential(&id(&format!("host:{branch}/h")))
            .is_some_and(Credential::is_disabled) => {}
        EdgeStep::Model(step) => world.take(&step).await,
        EdgeStep::Permit(verb, role, (privilege, resource)) => {
            let text = format!(
                "- !{verb} {{role: {role}, privilege: {privilege}, resource: {resource} }}"
            );
            world.load(&admin, "PATCH", "root", &text).await;
        }
        EdgeStep::Grant(verb, (group, member)) => {
            let text = format!("- !{verb} {{role: !group {group}, member: {member}}}");
            world.load(&admin, "PATCH", "root", &text).await;
        }
        EdgeStep::Own((record, owner)) => {
            world.load(&admin, "PATCH", "root", &format!("- {record}, owner: {owner}}}")).await;
        }
        EdgeStep::Temporary(host, seconds) => {
            let text = "- !permit {role: !group on-call, privilege: execute, resource: !folder b }";
            world.load(&admin, "PATCH", "root", text).await;
            let member = format!("host:{host}");
            let body =
                json!({ "group": "on-call", "ttl": seconds, "member": member, "reason": "x" });
            world.call(&admin, "POST", "/requests/demo", &body.to_string()).await;
        }
        EdgeStep::SetDisabled(branch, disabled) => {
            let body = json!({ "disabled": disabled }).to_string();
            world.call(&admin, "PATCH", &format!("/hosts/demo/{branch}%2Fh"), &body).await;
        }
        EdgeStep::Kv(branch, (method, endpoint, body)) => {
            world.call(&admin, method, &format!("/v1/{branch}/{endpoint}/kv"), body).await;
        }
        EdgeStep::Jwt((method, uri, body)) => {
            world.call(&admin, method, uri, body).await;
        }
    }
}

fn sync_and_compare(world: &World, link: &mut Link, check: &mut Check, delivery: Delivery) {
    match link.deliver(&world.server, delivery) {
        Ok(true) => check.compare(&world.server, link),
        Ok(false) => {}
        Err(error) => check.require(false, Fault::SyncFails, || format!("{error:?}")),
    }
}

/// Stops at the first step with faults.
async fn run(steps: &[(EdgeStep, Delivery)], misses_revocation: bool, counts: Counts) -> Check {
    let (mut world, mut check) = (World::new(NEWEST).await, Check::default());
    let load = async |world: &mut World, text: &str| {
        let reply = world.call(&user("admin"), "PATCH", "/policies/demo/policy/root", text).await;
        assert!(reply.status.is_success(), "{}", reply.text());
    };
    load(&mut world, ROLES).await;
    let mut link = Link::new(&world.server);
    load(&mut world, FIRST_PART).await;
    // An undo must not remove the edge.
    world.model.entries.clear();
    check.counts = counts;
    sync_and_compare(&world, &mut link, &mut check, Delivery::Complete);
    link.misses_revocation = misses_revocation;
    for &(step, delivery) in steps {
        if !check.faults.is_empty() {
            break;
        }
        take(&mut world, step).await;
        sync_and_compare(&world, &mut link, &mut check, delivery);
    }
    check
}

#[test]
fn edge_in_sync_decides_as_a_voter_within_its_part() {
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    let (runtime, counts, enough) = (runtime(), RefCell::<Counts>::default(), config.cases / 16);
    let outcome = TestRunner::new(config).run(&sequence(), |steps| {
        let check = runtime.block_on(run(&steps, false, counts.take()));
        *counts.borrow_mut() = check.counts;
        prop_assert!(check.faults.is_empty(), "{:#?}", check.faults);
        Ok(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
    // An edge that holds nothing, or never loses anything, would pass too.
    let counts = counts.into_inner();
    let Counts { allowed, denied, withdrawn, temporary, values, withheld, admitted } = counts;
    let cases = [allowed, denied, withdrawn, temporary, values, withheld, admitted];
    assert!(cases.iter().all(|count| *count >= enough), "{counts:?}");
    println!("{counts:?}");
}

#[test]
fn model_finds_a_seeded_revocation_that_misses_the_edge() {
    let (runtime, mut runner) = (runtime(), TestRunner::deterministic());
    let is_found = (0..SEQUENCES_MAX).any(|_| {
        let steps = sequence().new_tree(&mut runner).unwrap().current();
        let allows_more = |is_seeded| {
            let check = runtime.block_on(run(&steps, is_seeded, Counts::default()));
            check.faults.iter().any(|(fault, _)| *fault == Fault::AllowsMore)
        };
        allows_more(true) && !allows_more(false)
    });
    assert!(is_found);
}

/// A step that is always refused would check nothing.
#[test]
fn steps_for_the_edge_take_effect_in_the_model() {
    let writes = ["a", "b"].map(|branch| EdgeStep::Model(Step::KvWrite(branch)));
    let permits = PERMITS.map(|what| EdgeStep::Permit("permit", "!group team", what));
    let grants = MEMBERSHIPS[1..].iter().map(|one| EdgeStep::Grant("grant", *one));
    let others = [EdgeStep::Temporary("b/h", 19), EdgeStep::SetDisabled("a", true)];
    let kv = KV_REQUESTS.map(|request| EdgeStep::Kv("a", request));
    runtime().block_on(async {
        let mut world = World::new(NEWEST).await;
        world.load(&user("admin"), "PATCH", "root", ROLES).await;
        for step in writes.into_iter().chain(permits).chain(grants).chain(others).chain(kv) {
            take(&mut world, step).await;
        }
        take(&mut world, EdgeStep::Own(OWNERSHIPS[0])).await;
        assert_eq!(world.now.state.resource(&id("group:team")).unwrap().owner, id("host:a/h"));
        for (method, uri, body) in JWT_REQUESTS {
            let reply = world.call(&user("admin"), method, uri, body).await;
            assert!(reply.status.is_success(), "{uri}: {}", reply.text());
        }
        let state = &world.now.state;
        assert!(state.access_requests().has_memberships());
        assert!(state.credential(&id("host:a/h")).unwrap().is_disabled());
        let rows = state.rows();
        let team = id("group:team");
        let permits =
            rows.iter().filter(|row| matches!(row, Row::Permission(key, _) if key.role == team));
        assert_eq!(permits.count(), BTreeSet::from(PERMITS).len());
        assert!(holds(state, &id("host:edge"), &team));
        assert!(rows.iter().any(|row| matches!(row, Row::KvLifecycle(..))));
    });
}
