//! A lease ends with the token that has requested it.

use std::time::Duration;

use conclave_api_core::credentials::signing_keys::new_signing_key;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::keys::KeyCommand;
use conclave_domain::model::lease::{LeaseCommand, LeaseId, Step, TokenId};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::SpentId;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::rules::lease::{EXTENSIONS_PER_ROLE_MAX, is_entitled};
use conclave_domain::rules::vault_upgrade::RENEWAL_NEEDS_LEASE;
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Clock;
use http::Method;
use serde_json::json;

use super::fixture::{Fixture, client_token};
use crate::harness::basic_header;

impl Fixture {
    /// Which of the leases are still valid once the leader has ended those of expired and revoked tokens.
    fn active<const N: usize>(&self, ids: [LeaseId; N]) -> [bool; N] {
        let now = self.0.clock.now();
        let steps = self.0.state.read(|view| {
            let leases = view.state.leases();
            let revoked =
                leases.all().filter(|(_, one)| one.is_live() && !is_entitled(view.state, one));
            let expired = leases.of_expired_tokens(now).map(|(id, _)| (id, Step::Expire));
            expired.chain(revoked.map(|(id, _)| (id, Step::Withdraw))).collect()
        });
        self.0.propose(Actor::Node, self.lease_command(LeaseCommand::Advance(steps)));
        self.0.state.read(|view| ids.map(|id| view.state.leases().get(id).unwrap().is_valid(now)))
    }

    fn wait(&self, seconds: u64) {
        self.0.clock.advance(Duration::from_secs(seconds));
    }

    /// The lease's new TTL; `None` if the renewal is refused.
    async fn renew_lease(&self, token: &str, id: LeaseId) -> Option<u64> {
        let path = format!("sys/leases/renew/db/creds/rw/{}", hex(&id.0));
        self.send(&Method::PUT, token, &path, "{}".to_owned()).await.json()["lease_duration"]
            .as_u64()
    }

    fn stored_tokens(&self) -> usize {
        let rows = self.0.state.read(|view| view.state.rows());
        rows.iter().filter(|row| matches!(row, Row::LeaseToken(..))).count()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_token_revokes_its_leases_and_those_of_its_descendants() {
    let fixture = Fixture::new().await;
    let mut chain = vec![fixture.log_in().await];
    for parent in 0..3 {
        chain.push(fixture.child(&chain[parent], json!({})).await);
    }
    let sibling = fixture.child(&chain[0], json!({})).await;
    // The token in the middle has no lease of its own.
    let leases = [
        fixture.lease(&chain[0]).await,
        fixture.lease(&chain[2]).await,
        fixture.lease(&chain[3]).await,
        fixture.lease(&sibling).await,
        fixture.lease(&fixture.log_in().await).await,
    ];
    for (revoked, expected) in [
        (3, [true, true, false, true, true]),
        (1, [true, false, false, true, true]),
        (0, [false, false, false, false, true]),
    ] {
        fixture.revoke(&chain[revoked]).await;
        assert_eq!(fixture.active(leases), expected, "{revoked}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_lasts_while_its_token_is_renewed() {
    let fixture = Fixture::new().await;
    let (token, idle) = (fixture.log_in().await, fixture.log_in().await);
    let (first, of_idle) = (fixture.lease(&token).await, fixture.lease(&idle).await);
    for _ in 0..2 {
        assert_eq!(fixture.renew_after(500, &token).await, Some(600));
    }
    let later = fixture.lease(&token).await;
    assert_eq!(fixture.renew_lease(&token, first).await, Some(85_400));
    assert_eq!(fixture.renew_lease(&token, of_idle).await, None);
    fixture.wait(599);
    assert_eq!(fixture.active([first, later, of_idle]), [true, true, false]);
    fixture.wait(1);
    assert_eq!(fixture.active([first, later]), [false, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_ends_when_its_token_reaches_the_current_maximum() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.annotate("vault/token-ttl: 50, vault/token-max-ttl: 60").await, 201);
    let token = fixture.log_in().await;
    let (idle, renewed) = (fixture.lease(&token).await, fixture.lease(&token).await);
    let of_child = fixture.lease(&fixture.child(&token, json!({"ttl": 30})).await).await;
    assert_eq!(fixture.renew_after(40, &token).await, Some(20));
    assert_eq!(fixture.active([idle, of_child]), [true, false]);
    assert_eq!(fixture.annotate("vault/token-max-ttl: 80").await, 201);
    assert_eq!(fixture.renew_after(0, &token).await, Some(40));
    assert_eq!(fixture.renew_lease(&token, renewed).await, Some(86_360));
    assert_eq!(fixture.renew_after(39, &token).await, Some(1));
    assert_eq!(fixture.active([idle, renewed]), [true, true]);
    assert_eq!(fixture.renew_after(1, &token).await, None);
    assert_eq!(fixture.active([idle, renewed]), [false, false]);
    assert_eq!(fixture.stored_tokens(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_with_another_token_neither_prolongs_nor_shortens_a_lease() {
    let fixture = Fixture::new().await;
    let (token, idle) = (fixture.log_in().await, fixture.log_in().await);
    let leases = [fixture.lease(&token).await, fixture.lease(&idle).await];
    fixture.wait(100);
    let other = fixture.log_in().await;
    for lease in leases {
        assert_eq!(fixture.renew_lease(&other, lease).await, Some(500));
    }
    let listed = fixture.0.send_as("demo/admin", &Method::GET, "/leases/demo", "").await.json();
    let expiry = whole_seconds(fixture.0.clock.now().after(Duration::from_secs(500)));
    assert_eq!(listed["leases"][0]["token_expires_at"], expiry);
    assert_eq!(fixture.renew_after(400, &token).await, Some(600));
    fixture.wait(100);
    assert_eq!(fixture.active(leases), [true, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_with_a_lease_is_extended_although_its_role_is_at_the_limit() {
    let fixture = Fixture::new().await;
    let (token, idle) = (fixture.log_in().await, fixture.log_in().await);
    fixture.lease(&token).await;
    let until = fixture.0.clock.now().after(Duration::from_hours(1));
    for number in 0..u128::try_from(EXTENSIONS_PER_ROLE_MAX).unwrap() {
        let extension = LeaseCommand::ExtendToken { token: TokenId(number.to_be_bytes()), until };
        fixture.0.propose(
            Actor::Role("demo:host:web".parse().unwrap()),
            fixture.lease_command(extension),
        );
    }
    assert_eq!(fixture.renew_after(400, &idle).await, Some(200));
    assert_eq!(fixture.renew_after(0, &token).await, Some(600));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_ends_exactly_if_an_administrator_revokes_its_token() {
    for (change, expected) in [
        ("annotation", [true, true, true, true]),
        ("secret ID", [true, false, true, true]),
        ("authenticator", [true, true, false, false]),
        ("privilege", [true, true, false, false]),
        ("API key", [false; 4]),
        ("signing key", [false; 4]),
    ] {
        let fixture = Fixture::with_jwt_service().await;
        let server = &fixture.0;
        let (secret_ids, secret_id) = ("/secret-ids/demo/host/web", "a-registered-secret-id");
        let body = json!({"secret_ids": [secret_id]}).to_string();
        let created = server.send_as("demo/admin", &Method::POST, secret_ids, body).await.json();
        let login = json!({"role_id": "host/web", "secret_id": secret_id});
        let by_jwt = fixture.log_in_with_jwt().await;
        let tokens = [
            fixture.log_in().await,
            client_token(&fixture.post("", "approle/login", login).await),
            fixture.child(&by_jwt, json!({})).await,
            by_jwt,
        ];
        let mut leases = [LeaseId([0; 16]); 4];
        for (lease, token) in leases.iter_mut().zip(&tokens) {
            *lease = fixture.lease(token).await;
        }
        let seen = || {
            server.state.read(|view| {
                let account = view.state.account(&AccountName::new("demo").unwrap()).unwrap();
                (account.revision, view.state.login_changes())
            })
        };
        let before = seen();
        match change {
            "annotation" => assert_eq!(fixture.annotate("team: shop").await, 201),
            "secret ID" => {
                let uri =
                    format!("{secret_ids}?accessor={}", created[0]["accessor"].as_str().unwrap());
                assert!(
                    server
                        .send_as("demo/admin", &Method::DELETE, &uri, "")
                        .await
                        .status
                        .is_success()
                );
            }
            "authenticator" => {
                fixture.set_enabled(false).await;
                fixture.set_enabled(true).await;
            }
            "privilege" => fixture.change_privilege("deny").await,
            "API key" => {
                let uri = "/authn/demo/api_key?role=host:web";
                assert_eq!(server.send_as("demo/admin", &Method::PUT, uri, "").await.status, 200);
            }
            _ => {
                let account = AccountName::new("demo").unwrap();
                let key = new_signing_key(&server.cipher.load_full().unwrap(), &account).unwrap();
                let rotation = KeyCommand::RotateSigningKeys(vec![(account, key)]);
                server.propose(Actor::Node, Command::Keys(rotation));
            }
        }
        assert_ne!(seen(), before, "the leader would not notice the {change}");
        assert_eq!(fixture.active(leases), expected, "{change}");
        for (token, is_valid) in tokens.iter().zip(expected) {
            assert_eq!(fixture.ttl(token).await.is_some(), is_valid, "{change}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_of_a_user_ends_with_the_password_or_once_a_second_factor_is_required() {
    for is_password_changed in [true, false] {
        let fixture = Fixture::new().await;
        let permit = "- !permit {role: !user alice, privilege: execute, resource: !variable data/dynamic/db/rw}";
        assert_eq!(fixture.update_policy(permit.into()).await, 201);
        let basic = basic_header("alice", &fixture.0.api_key("demo/alice"));
        let set_password = async |password: &'static str| {
            let headers = [("authorization", &*basic)];
            let reply =
                fixture.0.send(&Method::PUT, "/authn/demo/password", &headers, password).await;
            assert_eq!(reply.status, 204);
        };
        set_password("Correct-Horse-99-Battery").await;
        let login = json!({"password": "Correct-Horse-99-Battery"});
        let token = client_token(&fixture.post("", "userpass/login/alice", login).await);
        let lease = fixture.lease(&token).await;
        assert_eq!(fixture.active([lease]), [true]);
        if is_password_changed {
            set_password("Another-Horse-77-Battery").await;
        } else {
            let required = "- !group conjur/mfa/required\n- !grant {role: !group conjur/mfa/required, member: !user alice}";
            assert_eq!(fixture.update_policy(required.into()).await, 201);
        }
        let again = fixture.send(&Method::GET, &token, "db/creds/rw", String::new()).await;
        assert_eq!(again.status, 403, "{is_password_changed}");
        assert_eq!(fixture.post(&token, "token/create", json!({})).await.status, 403);
        assert_eq!(fixture.active([lease]), [false], "{is_password_changed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_the_setting_of_an_upgrade_is_removed_revoking_a_token_ends_its_earlier_leases() {
    let fixture = Fixture::upgraded().await;
    let token = fixture.log_in().await;
    let lease = fixture.lease(&token).await;
    let changes = [(RENEWAL_NEEDS_LEASE.to_owned(), None)].into();
    let removal = ClusterCommand::ChangeSettings { changes, by: None };
    fixture.0.propose(Actor::Node, Command::Cluster(removal));
    fixture.revoke(&token).await;
    assert_eq!(fixture.active([lease]), [false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_upgrade_leases_end_with_their_token_only_if_its_role_has_a_maximum() {
    let fixture = Fixture::upgraded().await;
    for (maximum, outlives) in [("none", true), ("100000", false)] {
        assert_eq!(fixture.annotate(&format!("vault/token-max-ttl: {maximum}")).await, 201);
        let (revoked, expired) = (fixture.log_in().await, fixture.log_in().await);
        let leases = [fixture.lease(&revoked).await, fixture.lease(&expired).await];
        fixture.revoke(&revoked).await;
        assert_eq!(fixture.active(leases), [outlives, true]);
        fixture.wait(600);
        assert_eq!(fixture.active(leases), [outlives; 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_assumes_lost_renewals_only_up_to_the_maximum_of_the_token() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.annotate("vault/token-max-ttl: 1000").await, 201);
    let token = fixture.log_in().await;
    let child = fixture.child(&token, json!({})).await;
    let leases = [fixture.lease(&token).await, fixture.lease(&child).await];
    fixture.0.refound(7);
    fixture.wait(999);
    assert_eq!((fixture.ttl(&token).await, fixture.active(leases)), (None, [true, false]));
    fixture.wait(1);
    assert_eq!(fixture.active(leases), [false, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_ignores_a_maximum_that_the_token_has_passed() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.annotate("vault/token-max-ttl: 600").await, 201);
    let token = fixture.log_in().await;
    let lease = fixture.lease(&token).await;
    assert_eq!(fixture.annotate("vault/token-max-ttl: 9000").await, 201);
    assert_eq!(fixture.renew_after(100, &token).await, Some(600));
    fixture.0.refound(7);
    fixture.wait(1000);
    assert_eq!(fixture.active([lease]), [true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_from_after_a_restore_ends_with_its_token() {
    let fixture = Fixture::new().await;
    let token = fixture.log_in().await;
    fixture.lease(&token).await;
    fixture.0.refound(7);
    let lease = fixture.lease(&token).await;
    fixture.wait(600);
    assert_eq!(fixture.active([lease]), [false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_gets_no_lease_if_a_parent_is_revoked_before_it_commits() {
    let fixture = Fixture::new().await;
    let (server, parent) = (&fixture.0, fixture.log_in().await);
    let (lease, child) = (fixture.lease(&parent).await, fixture.child(&parent, json!({})).await);
    let lease = server.state.read(|view| view.state.leases().get(lease).cloned()).unwrap();
    let id = SpentId { account: lease.holder.account().clone(), value: lease.token.unwrap().0 };
    let revocation = AcmeCommand::SpendToken { id, expires_at: lease.max_expires_at };
    let revocation = Command::ServiceCa(CaCommand::Acme(Box::new(revocation)));
    let revocation = server.envelope(Actor::Role(lease.holder), revocation);
    server.consensus.commit_first.lock().unwrap().push(revocation);
    let reply = fixture.send(&Method::GET, &child, "db/creds/rw", String::new()).await;
    assert_eq!(reply.status, 403, "{}", reply.text());
    assert_eq!(server.state.read(|view| view.state.leases().all().count()), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_is_stored_until_its_last_lease_is_removed() {
    let fixture = Fixture::new().await;
    let token = fixture.log_in().await;
    let mut leases = Vec::new();
    for _ in 0..3 {
        leases.push(fixture.lease(&token).await);
    }
    for (removed, stored) in [(&leases[..1], 1), (&leases[1..], 0)] {
        let forget = LeaseCommand::Forget(removed.to_vec());
        fixture.0.propose(Actor::Node, fixture.lease_command(forget));
        assert_eq!(fixture.stored_tokens(), stored);
    }
}
