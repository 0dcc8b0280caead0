//! Version 1 of the rows of service CAs. Their bodies are the records of the domain, whose format never
//! changes.

use conclave_domain::id::AccountName;
use conclave_domain::pki::acme::records::{AcmeId, SpentId};
use conclave_domain::pki::issuance::JwtKeyId;
use conclave_domain::pki::records::{
    CaId, CertificateId, GenerationId, IntentionId, LeafId, Serial,
};
use conclave_domain::pki::rows::CaRow;

use super::layout::Table;
use super::parser::{Parser, put};
use crate::error::StorageError;

/// Appends a row's body.
pub(super) fn put_body(out: &mut Vec<u8>, row: &CaRow) -> Result<(), StorageError> {
    match row {
        CaRow::Ca(_, record) => put(out, record),
        CaRow::Generation(_, record) => put(out, record),
        CaRow::Certificate(_, record) => put(out, record),
        CaRow::CertificateDer(_, der) => {
            out.extend_from_slice(der);
            Ok(())
        }
        CaRow::Leaf(_, record) => put(out, record),
        CaRow::RevocationList(_, record) => put(out, record),
        CaRow::Intention(_, record) => put(out, record),
        CaRow::Issuance(_, record) => put(out, record),
        CaRow::Declaration(_, record) => put(out, record),
        CaRow::JwtKey(_, record) => put(out, record),
        CaRow::SigningRequest(_, record) => put(out, record),
        CaRow::AcmeBinding(_, record) => put(out, record),
        CaRow::AcmeAccount(_, record) => put(out, record),
        CaRow::AcmeOrder(_, record) => put(out, record),
        CaRow::Spent(_, expires_at) => put(out, expires_at),
    }
}

/// Reads a row from its key (after the table byte) and body.
pub(super) fn decode_row(parser: &Parser, key: &[u8], body: &[u8]) -> Result<CaRow, StorageError> {
    if parser.table == Table::Declaration {
        return Ok(CaRow::Declaration(parser.id(key)?, parser.body(body)?));
    }
    let (account, rest) = parser.split(key)?;
    let account = AccountName::new(parser.text(account)?).map_err(|error| parser.damaged(error))?;
    if parser.table == Table::ServiceCa {
        let id = CaId { account, name: parser.text(rest)?.to_owned() };
        return Ok(CaRow::Ca(id, parser.body(body)?));
    }
    if parser.table == Table::CaSigningRequest {
        let id = CaId { account, name: parser.text(rest)?.to_owned() };
        return Ok(CaRow::SigningRequest(id, parser.body(body)?));
    }
    if parser.table == Table::Spent {
        let id = SpentId { account, value: parser.array(rest)? };
        return Ok(CaRow::Spent(id, parser.body(body)?));
    }
    if matches!(parser.table, Table::AcmeBinding | Table::AcmeAccount | Table::AcmeOrder) {
        let id = AcmeId { account, id: parser.text(rest)?.to_owned() };
        return Ok(if parser.table == Table::AcmeBinding {
            CaRow::AcmeBinding(id, parser.body(body)?)
        } else if parser.table == Table::AcmeAccount {
            CaRow::AcmeAccount(id, parser.body(body)?)
        } else {
            CaRow::AcmeOrder(id, parser.body(body)?)
        });
    }
    let (name, rest) = parser.split(rest)?;
    let name = parser.text(name)?.to_owned();
    if parser.table == Table::Intention {
        let source = parser.text(rest)?.to_owned();
        let id = IntentionId { account, destination: name, source };
        return Ok(CaRow::Intention(id, parser.body(body)?));
    }
    let ca = CaId { account, name };
    if parser.table == Table::CaLeaf {
        let id = LeafId { ca, profile: parser.text(rest)?.to_owned() };
        return Ok(CaRow::Leaf(id, parser.body(body)?));
    }
    if matches!(parser.table, Table::CaCertificate | Table::CaCertificateDer | Table::CaIssuance) {
        let id = CertificateId { ca, serial: Serial(parser.array(rest)?) };
        return Ok(if parser.table == Table::CaCertificate {
            CaRow::Certificate(id, parser.body(body)?)
        } else if parser.table == Table::CaIssuance {
            CaRow::Issuance(id, parser.body(body)?)
        } else {
            CaRow::CertificateDer(id, body.to_vec())
        });
    }
    let number = u32::from_be_bytes(parser.array(rest)?);
    if parser.table == Table::CaJwtKey {
        return Ok(CaRow::JwtKey(JwtKeyId { ca, number }, parser.body(body)?));
    }
    let id = GenerationId { ca, number };
    Ok(if parser.table == Table::CaGeneration {
        CaRow::Generation(id, parser.body(body)?)
    } else {
        CaRow::RevocationList(id, parser.body(body)?)
    })
}
