//! What a change costs the member of an edge, and what it sends when it cannot send everything.

use conclave_api_core::edge::profile::Profile;
use conclave_api_core::edge::tracker::Omission;
use conclave_api_core::request::secret_value::{open_value, seal_value};
use conclave_domain::access::admission::is_admitted;
use conclave_domain::access::rbac::{authorize, is_allowed};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::NEWEST;
use conclave_storage::seal::Secret;

use super::credentials::Holder;
use super::edge_link::{Delivery, Link, edge_host};
use super::steps::Step;
use super::world::{World, id, user};

const PART: &str = "
- [!variable a/y, !group team]
- !permit {role: [!host edge, !host a/h], privilege: execute, resource: [!variable a/x, !variable a/y]}
- !permit {role: !host edge, privilege: serve, resource: !policy a}
";
const DENIAL: &str = "- !deny {role: !host edge, privilege: execute, resource: !variable a/x}";

async fn load(world: &mut World, text: &str) {
    let reply = world.call(&user("admin"), "PATCH", "/policies/demo/policy/root", text).await;
    assert!(reply.status.is_success(), "{}", reply.text());
}

async fn edge_in_sync() -> (World, Link) {
    let mut world = World::new(NEWEST).await;
    load(&mut world, "- !host edge").await;
    let mut link = Link::new(&world.server);
    load(&mut world, PART).await;
    sync(&world, &mut link);
    assert!(may_fetch(&link, "a/x"));
    (world, link)
}

#[track_caller]
fn sync(world: &World, link: &mut Link) {
    assert_eq!(link.deliver(&world.server, Delivery::Complete), Ok(true));
}

fn may_fetch(link: &Link, variable: &str) -> bool {
    let variable = id(&format!("variable:{variable}"));
    link.store.read(|view| is_allowed(view.state, &id("host:a/h"), "execute", &variable))
}

async fn add_secret_id(world: &mut World, host: &str) {
    let (uri, body) =
        (format!("/secret-ids/demo/host/{host}"), r#"{"secret_ids": ["an-example-secret-id"]}"#);
    let reply = world.call(&user("admin"), "POST", &uri, body).await;
    assert!(reply.status.is_success(), "{}", reply.text());
}

#[tokio::test]
async fn changes_of_other_teams_cause_no_work() {
    let (mut world, mut link) = edge_in_sync().await;
    world.take(&Step::Enroll("b")).await;
    assert!(world.now.state.role(&id("host:b/e")).is_some());
    world.take(&Step::RotateKey(Holder::Host("b"))).await;
    world.take(&Step::KvWrite("b")).await;
    add_secret_id(&mut world, "b/h").await;
    for text in [
        "- !policy {id: c, body: [!host h, !variable x]}",
        "- !grant {role: !group team, members: [!host b/h, !user eve]}",
        "- !permit {role: !group team, privilege: execute, resource: [!variable a/x, !folder a ]}",
        "- !revoke {role: !group team, member: !user eve}",
        "- !delete {record: !host b/e}",
    ] {
        load(&mut world, text).await;
    }
    link.observe(&world.server);
    assert!(!link.tracker.is_outdated());
    assert_eq!(link.equals_fresh_copy(&world.server), Ok(true));
}

#[tokio::test]
async fn new_credentials_of_a_served_host_do_not_compute_the_part_again() {
    let (mut world, mut link) = edge_in_sync().await;
    world.take(&Step::RotateKey(Holder::Host("a"))).await;
    add_secret_id(&mut world, "a/h").await;
    link.observe(&world.server);
    assert!(link.tracker.is_outdated() && link.tracker.part().is_some());
    sync(&world, &mut link);
    assert_eq!(link.equals_fresh_copy(&world.server), Ok(true));
}

#[tokio::test]
async fn secret_id_arrives_when_the_host_that_registered_it_first_loses_it() {
    let (mut world, mut link) = edge_in_sync().await;
    let registrations = |link: &Link| link.store.read(|view| view.state.secret_ids().all().count());
    add_secret_id(&mut world, "b/h").await;
    add_secret_id(&mut world, "a/h").await;
    sync(&world, &mut link);
    assert_eq!(registrations(&link), 0);
    world.take(&Step::RotateKey(Holder::Host("b"))).await;
    sync(&world, &mut link);
    assert_eq!(registrations(&link), 1);
}

#[tokio::test]
async fn owner_of_a_service_loses_its_login_when_an_outsider_can_configure_the_service() {
    let (mut world, mut link) = edge_in_sync().await;
    let text = "
- !webservice {id: conjur/authn-jwt/x, owner: !host a/h}
- !variable conjur/authn-jwt/x/public-keys
- !permit {role: !host edge, privilege: serve, resource: !webservice conjur/authn-jwt/x}
";
    let outsider = "- !permit {role: !user eve, privilege: update, resource: !variable conjur/authn-jwt/x/public-keys}";
    let (host, service) = (id("host:a/h"), id("webservice:conjur/authn-jwt/x"));
    for (text, expected) in [(text, true), (outsider, false)] {
        load(&mut world, text).await;
        sync(&world, &mut link);
        for store in [&world.server.state, &link.store] {
            assert_eq!(
                store.read(|view| is_admitted(view.state, (&host).into(), &service)),
                expected
            );
        }
    }
}

#[tokio::test]
async fn host_gets_the_access_of_a_group_that_it_has_come_to_own() {
    let (mut world, mut link) = edge_in_sync().await;
    let text = "
- [!variable a/z, !group readers]
- !permit {role: [!host edge, !group readers], privilege: execute, resource: !variable a/z}
";
    for (text, expected) in [(text, false), ("- !group {id: readers, owner: !host a/h}", true)] {
        load(&mut world, text).await;
        sync(&world, &mut link);
        assert_eq!(may_fetch(&link, "a/z"), expected);
    }
}

#[tokio::test]
async fn unreadable_value_fails_at_the_edge_and_holds_up_no_revocation() {
    let (mut world, mut link) = edge_in_sync().await;
    let (resource, cipher) = (id("variable:a/y"), world.server.cipher.load_full().unwrap());
    // Sealed for another variable.
    let (value, fingerprint) =
        seal_value(&cipher, &id("variable:a/x"), &Secret::new(b"1".into())).unwrap();
    world.server.propose(
        Actor::Node,
        Command::SetSecret { resource: resource.clone(), value, fingerprint },
    );
    load(&mut world, DENIAL).await;
    sync(&world, &mut link);
    assert!(!may_fetch(&link, "a/x"));
    assert_eq!(link.tracker.omission(), Some(Omission::Value));
    let read = |link: &Link| {
        link.store.read(|view| {
            let permit = authorize(view.state, &id("host:a/h"), "execute", &resource).unwrap();
            open_value(view, &link.cipher, &permit, None).map(|value| value.is_some())
        })
    };
    assert!(read(&link).unwrap_err().status().is_server_error());
    // Another member would send the value.
    assert_eq!(link.equals_fresh_copy(&world.server), Ok(false));

    world.server.set_variable("a/y", "2").await;
    sync(&world, &mut link);
    assert_eq!(read(&link), Ok(true));
}

#[tokio::test]
async fn part_that_is_too_large_is_withdrawn_until_it_fits() {
    let (mut world, mut link) = edge_in_sync().await;
    let is_too_large = |link: &Link| {
        link.store.read(|view| Profile::stored(view.state, &edge_host()).unwrap().is_too_large)
    };
    link.rows_max = link.tracker.rows().len();
    // The limit also applies to a part that grows one value at a time.
    world.server.set_variable("a/y", "1").await;
    for delivery in [Delivery::Complete, Delivery::Restart] {
        assert_eq!(link.deliver(&world.server, delivery), Ok(true));
        assert_eq!(link.tracker.omission(), Some(Omission::Part));
        assert!(is_too_large(&link) && !may_fetch(&link, "a/x"));
        assert_eq!(link.tracker.rows().len(), 1);
        assert_eq!(link.equals_fresh_copy(&world.server), Ok(true));
    }
    load(&mut world, DENIAL).await;
    assert_eq!(link.deliver(&world.server, Delivery::Broken), Ok(true));
    assert!(!is_too_large(&link) && may_fetch(&link, "a/y") && !may_fetch(&link, "a/x"));
}
