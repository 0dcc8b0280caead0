//! Which events take access away.

use conclave_domain::model::cluster::ClusterEvent;
use conclave_domain::model::declare::log::{Revokes, Scope};
use conclave_domain::model::event::Event;
use conclave_domain::model::factor::FactorEvent;
use conclave_domain::model::pki::acme::command::AcmeEvent;
use conclave_domain::model::pki::acme::records::{AcmeId, SpentId};
use conclave_domain::model::pki::command::CaEvent;
use conclave_domain::types::time::Timestamp;

use crate::support::{account, events, id};

const EXPIRY: u32 = 1_700_003_600;

fn acme(event: AcmeEvent) -> Event {
    Event::ServiceCa(Box::new(CaEvent::Acme(event)))
}

fn spent(value: [u8; 16]) -> Event {
    let id = SpentId { account: account("demo"), value };
    acme(AcmeEvent::Spent { id, expires_at: Timestamp(i64::from(EXPIRY) * 1000) })
}

#[test]
fn revoked_token_is_a_revocation_that_the_auditors_of_its_account_see() {
    let event = spent([7; 16]);
    assert_eq!((event.name(), event.revokes()), ("token-revoked", Revokes::Yes));
    assert_eq!(event.scope(), Scope::Account(&account("demo")));
    assert!(Event::names_in_history().contains(&"token-revoked"));
}

#[test]
fn used_nonce_or_code_is_not_a_revocation() {
    let mut nonce = [7; 16];
    nonce[12..].copy_from_slice(&EXPIRY.to_be_bytes());
    assert_eq!((spent(nonce).name(), spent(nonce).revokes()), ("nonce-used", Revokes::No));
    assert_eq!(
        Event::Factor(id("user:alice"), FactorEvent::CodeAccepted(1)).revokes(),
        Revokes::No
    );
}

#[test]
fn changed_acme_account_and_removed_binding_are_revocations() {
    let changed = events().into_iter().find(|event| event.name() == "acme-account-set").unwrap();
    assert_eq!(changed.revokes(), Revokes::UnlessRegistration);
    let one = || vec![AcmeId::new(account("demo"), "a", false)];
    let swept = |orders| acme(AcmeEvent::Swept { bindings: one(), orders, spent: Vec::new() });
    assert_eq!(swept(Vec::new()).revokes(), Revokes::Yes);
    assert_eq!(swept(one()).revokes(), Revokes::No);
}

#[test]
fn changed_setting_is_a_revocation_only_if_it_controls_access() {
    for (key, revokes) in
        [("api.authenticators", Revokes::Yes), ("history.retention_days", Revokes::No)]
    {
        let change =
            ClusterEvent::SettingChanged { key: key.into(), from: None, to: None, by: None };
        assert_eq!(Event::Cluster(Box::new(change)).revokes(), revokes, "{key}");
    }
}
