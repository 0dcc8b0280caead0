//! An issued certificate in the format of Vault's responses.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::IssueResult;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_x509::{Certificate, file};
use serde_json::{Map, Value};
use zeroize::Zeroizing;

use super::body::{Fields, refused};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Pem,
    PemBundle,
    Der,
}

/// The fields `format`, `private_key_format` and `remove_roots_from_chain` of a request.
#[derive(Clone, Copy)]
pub(super) struct Format {
    encoding: Encoding,
    is_pkcs8: bool,
    omits_roots: bool,
}

impl Format {
    pub(super) fn read(fields: &Fields, has_private_key: bool) -> Result<Self, ApiError> {
        let encoding = match fields.text("format").as_deref().map(String::as_str) {
            None | Some("pem") => Encoding::Pem,
            Some("pem_bundle") => Encoding::PemBundle,
            Some("der") => Encoding::Der,
            Some(other) => {
                return Err(refused(format!(
                    "format must be pem, pem_bundle or der, got {other:?}"
                )));
            }
        };
        let of_key = has_private_key.then(|| fields.text("private_key_format")).flatten();
        let is_pkcs8 = match of_key.as_deref().map(String::as_str) {
            None | Some("der" | "pem") => false,
            Some("pkcs8") => true,
            Some(other) => {
                return Err(refused(format!(
                    "private_key_format must be der, pem or pkcs8, got {other:?}"
                )));
            }
        };
        Ok(Self { encoding, is_pkcs8, omits_roots: fields.flag("remove_roots_from_chain") })
    }

    fn encode(self, pem: &str) -> String {
        if self.encoding == Encoding::Der {
            pem.lines().filter(|line| !line.starts_with("-----")).collect()
        } else {
            pem.trim_end().to_owned()
        }
    }
}

fn is_root(pem: &str) -> bool {
    file::certificates(pem.as_bytes()).is_ok_and(|all| all.iter().all(Certificate::is_self_signed))
}

/// The `data` of the response. No other field may contain PEM, because some clients collect all of it.
pub(super) fn document(issued: &IssueResult, format: Format) -> Result<Value, ApiError> {
    let above: Vec<String> = issued.chain.iter().map(|pem| format.encode(pem)).collect();
    let is_bundle = format.encoding == Encoding::PemBundle;
    let mut bundle = Zeroizing::new(Vec::new());
    let mut data = Map::new();
    if let Some(key) = &issued.private_key {
        let pem = if format.is_pkcs8 { Ok(key.to_pem()) } else { key.to_traditional_pem() };
        let pem = pem.map_err(|_| {
            ApiError::Internal("cannot encode the generated private key".to_owned())
        })?;
        let kind = match key.key_type() {
            KeyType::EcP256 | KeyType::EcP384 | KeyType::EcP521 => "ec",
            KeyType::Rsa(_) => "rsa",
            KeyType::Ed25519 => "ed25519",
        };
        bundle.extend(is_bundle.then(|| format.encode(&pem)));
        data.insert("private_key".to_owned(), format.encode(&pem).into());
        data.insert("private_key_type".to_owned(), kind.into());
    }
    bundle.push(format.encode(&issued.certificate.to_pem()));
    bundle.extend(above.iter().filter(|_| is_bundle).cloned());
    data.insert("certificate".to_owned(), bundle.join("\n").into());
    data.insert("issuing_ca".to_owned(), above.first().cloned().into());
    let listed = issued.chain.iter().filter(|pem| !(format.omits_roots && is_root(pem)));
    let ca_chain: Vec<String> = listed.map(|pem| format.encode(pem)).collect();
    if !ca_chain.is_empty() {
        data.insert("ca_chain".to_owned(), ca_chain.into());
    }
    data.insert("serial_number".to_owned(), issued.serial.to_string().into());
    data.insert("expiration".to_owned(), issued.certificate.not_after.seconds().into());
    data.insert("not_before".to_owned(), issued.certificate.not_before.seconds().into());
    Ok(Value::Object(data))
}
