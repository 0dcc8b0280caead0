//! Sample values of every command and event of certificates that hosts ask for or policies declare.

use conclave_domain::model::pki::acme::command::Nonce;
use conclave_domain::model::pki::certificate_command::{
    CertificateCommand, CertificateEvent, DeclaredMaterial, DeclaredValue,
};
use conclave_domain::model::pki::issuance::{
    Declaration, DeclaredCertificate, Issuance, JwtKey, JwtKeyId, KeyDigest, Protocol,
    SignedCertificate, SigningRequest,
};
use conclave_domain::model::pki::records::{
    CaFailure, CaId, CertificateId, IssuedCertificate, Serial,
};
use conclave_domain::model::records::Sealed;
use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::acme::order_id;
use super::{account, id};

const AT: Timestamp = Timestamp(1_767_225_600_000);

fn ca() -> CaId {
    CaId { account: account("demo"), name: "internal".to_owned() }
}

fn certificate_id() -> CertificateId {
    CertificateId { ca: ca(), serial: Serial::from_bytes(&[1, 0x2c]).unwrap() }
}

fn certificate() -> SignedCertificate {
    SignedCertificate {
        signed_by: (2, 0),
        profile: "web".to_owned(),
        names: vec!["DNS:web.corp.example".to_owned()],
        not_before: Timestamp(AT.0 - 300),
        not_after: AT,
        der: vec![0x30, 1, 0],
    }
}

fn issuance() -> Issuance {
    Issuance {
        protocol: Protocol::Vault,
        key: KeyDigest([7; 16]),
        replaces: Serial::from_bytes(&[5]),
    }
}

fn material() -> DeclaredMaterial {
    DeclaredMaterial {
        values: vec![DeclaredValue {
            variable: id("variable:apic/web/tls.crt"),
            value: Sealed(vec![1, 2]),
            fingerprint: [3; 16],
        }],
        settings: [4; 16],
        roots: [5; 16],
        renew_at: AT,
    }
}

fn jwt_key() -> (JwtKeyId, JwtKey) {
    let key = JwtKey {
        public_key: vec![4, 1],
        key: Sealed(vec![8, 9]),
        signs_since: AT,
        created: LogIndex(300),
    };
    (JwtKeyId { ca: ca(), number: 1 }, key)
}

fn signing_request() -> SigningRequest {
    SigningRequest { pem: "request\n".to_owned(), key: Sealed(vec![10]), created_at: AT }
}

/// One of every command.
pub(crate) fn commands() -> Vec<CertificateCommand> {
    let policy = id("policy:apic/web");
    let (jwt_key_id, key) = jwt_key();
    vec![
        CertificateCommand::Issue {
            id: certificate_id(),
            certificate: certificate(),
            issuance: issuance(),
            usage: CertificateUsage::Both,
            has_new_key: true,
            order: Some((order_id(), Nonce { value: [6; 16], expires_at: AT })),
        },
        CertificateCommand::IssueDeclared {
            policy: policy.clone(),
            id: certificate_id(),
            certificate: certificate(),
            issuance: issuance(),
            usage: CertificateUsage::Client,
            material: material(),
        },
        CertificateCommand::WriteRoots {
            policy: policy.clone(),
            serial: certificate_id().serial,
            material: material(),
        },
        CertificateCommand::ReportDeclaration {
            policy: policy.clone(),
            reason: "no right".to_owned(),
        },
        CertificateCommand::RenewDeclaration { policy: policy.clone() },
        CertificateCommand::ForgetDeclaration { policy },
        CertificateCommand::RecordShown {
            id: certificate_id(),
            certificate: certificate(),
            issuance: issuance(),
        },
        CertificateCommand::Sweep { ca: ca(), before: AT },
        CertificateCommand::AddJwtKey { id: jwt_key_id.clone(), key },
        CertificateCommand::RemoveJwtKey { id: jwt_key_id },
        CertificateCommand::SetSigningRequest { ca: ca(), request: Some(signing_request()) },
        CertificateCommand::RemoveCa { ca: ca() },
    ]
}

/// One of every event.
pub(crate) fn events() -> Vec<CertificateEvent> {
    let (jwt_key_id, key) = jwt_key();
    vec![
        CertificateEvent::Issued {
            id: certificate_id(),
            certificate: IssuedCertificate {
                generation: 2,
                profile: "web".to_owned(),
                requested_by: Some(id("host:app/web")),
                names: vec!["DNS:web.corp.example".to_owned()],
                not_before: Timestamp(AT.0 - 300),
                not_after: AT,
                issued: LogIndex(300),
                revocation: None,
            },
            issuance: issuance(),
            der: vec![0x30, 1, 0],
        },
        CertificateEvent::DeclarationSet {
            policy: id("policy:apic/web"),
            declaration: Some(Declaration {
                current: Some(DeclaredCertificate {
                    id: certificate_id(),
                    generation: 2,
                    settings: [4; 16],
                    roots: [5; 16],
                    version: 3,
                    renew_at: AT,
                    written_at: AT,
                    written: LogIndex(300),
                }),
                failure: Some(CaFailure { reason: "no right".to_owned(), since: AT }),
            }),
        },
        CertificateEvent::JwtKeySet { id: jwt_key_id, key: Some(key) },
        CertificateEvent::SigningRequestSet { ca: ca(), request: Some(signing_request()) },
        CertificateEvent::CaRemoved { ca: ca() },
    ]
}
