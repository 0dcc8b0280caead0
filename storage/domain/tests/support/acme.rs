//! Sample values of every command and event of ACME.

use conclave_domain::model::pki::acme::command::{AccountKey, AcmeCommand, AcmeEvent, Nonce};
use conclave_domain::model::pki::acme::records::{
    AcmeAccount, AcmeAuthorization, AcmeBinding, AcmeId, AcmeIdentifier, AcmeOrder,
    AuthorizationStatus, ChallengeError, SpentId,
};
use conclave_domain::model::pki::issuance::KeyDigest;
use conclave_domain::model::pki::records::{CaId, Serial};
use conclave_domain::model::records::Sealed;
use conclave_domain::rules::pki::policy::profile::ChallengeType;
use conclave_domain::types::time::Timestamp;

use super::{account, id};

const AT: Timestamp = Timestamp(1_767_225_600_000);

fn acme_id(text: &str) -> AcmeId {
    AcmeId { account: account("demo"), id: text.to_owned() }
}

/// The id of the sample order.
pub(crate) fn order_id() -> AcmeId {
    acme_id("order-1")
}

fn nonce() -> Nonce {
    Nonce { value: [9; 16], expires_at: Timestamp(AT.0 + 300) }
}

fn spent() -> SpentId {
    SpentId { account: account("demo"), value: [9; 16] }
}

fn binding() -> AcmeBinding {
    AcmeBinding {
        host: id("host:app/web"),
        key: Sealed(vec![1, 2]),
        uses_left: 300,
        expires_at: AT,
    }
}

fn acme_account() -> AcmeAccount {
    AcmeAccount {
        host: id("host:app/web"),
        jwk: "{\"crv\":\"P-256\"}".to_owned(),
        thumbprint: [3; 32],
        key: KeyDigest([4; 16]),
        contacts: vec!["mailto:web@corp.example".to_owned()],
        is_deactivated: false,
        created_at: AT,
    }
}

fn authorization() -> AcmeAuthorization {
    AcmeAuthorization {
        status: AuthorizationStatus::Invalid,
        token: "token".to_owned(),
        challenge: Some(ChallengeType::TlsAlpn01),
        error: Some(ChallengeError {
            kind: "incorrectResponse".to_owned(),
            detail: "another file".to_owned(),
        }),
        changed_at: AT,
    }
}

fn order() -> AcmeOrder {
    AcmeOrder {
        owner: "account-1".to_owned(),
        host: id("host:app/web"),
        ca: CaId { account: account("demo"), name: "internal".to_owned() },
        profile: "web".to_owned(),
        identifiers: vec![AcmeIdentifier {
            is_address: false,
            value: "Web.corp.example".to_owned(),
        }],
        authorizations: vec![authorization()],
        expires_at: AT,
        not_after: Some(AT),
        replaces: Serial::from_bytes(&[5]),
        certificate: Serial::from_bytes(&[6]),
        created_at: AT,
    }
}

/// One of every command.
pub(crate) fn commands() -> Vec<AcmeCommand> {
    let key = AccountKey { jwk: "{}".to_owned(), thumbprint: [5; 32], key: KeyDigest([6; 16]) };
    vec![
        AcmeCommand::AddBinding { id: acme_id("kid-1"), binding: binding() },
        AcmeCommand::RemoveBinding { id: acme_id("kid-1") },
        AcmeCommand::Register {
            id: acme_id("account-1"),
            binding: "kid-1".to_owned(),
            account: acme_account(),
            nonce: nonce(),
        },
        AcmeCommand::ChangeAccount {
            id: acme_id("account-1"),
            contacts: Some(Vec::new()),
            deactivate: true,
            nonce: nonce(),
        },
        AcmeCommand::ChangeKey { id: acme_id("account-1"), key, nonce: nonce() },
        AcmeCommand::Order { id: order_id(), order: order(), nonce: nonce() },
        AcmeCommand::Authorize {
            id: order_id(),
            place: 1,
            authorization: authorization(),
            nonce: nonce(),
        },
        AcmeCommand::SpendToken { id: spent(), expires_at: AT },
        AcmeCommand::Sweep { account: account("demo") },
        AcmeCommand::AddOwnBinding {
            id: acme_id("kid-1"),
            binding: binding(),
            api_key_digest: [7; 32],
        },
        AcmeCommand::DeactivateAccount { id: acme_id("account-1") },
    ]
}

/// One of every event.
pub(crate) fn events() -> Vec<AcmeEvent> {
    vec![
        AcmeEvent::BindingSet { id: acme_id("kid-1"), binding: binding() },
        AcmeEvent::AccountSet { id: acme_id("account-1"), account: acme_account() },
        AcmeEvent::OrderSet { id: order_id(), order: order() },
        AcmeEvent::Spent { id: spent(), expires_at: AT },
        AcmeEvent::Swept {
            bindings: vec![acme_id("kid-1")],
            orders: vec![order_id()],
            spent: vec![spent()],
        },
    ]
}
