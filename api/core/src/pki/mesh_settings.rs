//! The names of the settings of the service mesh's CA, and how the settings are shown.

use conclave_domain::types::spelling;
use conclave_x509::file::stored_certificates;
use conclave_x509::to_pem;
use serde_json::{Map, Value};

/// Shown in place of a secret. A client that sends it back keeps the secret.
pub const HIDDEN: &str = "hidden";

/// All valid names. `RotationPeriod` has no effect, but Consul once had it.
const NAMES: [&str; 28] = [
    "LeafCertTTL",
    "IntermediateCertTTL",
    "RootCertTTL",
    "PrivateKeyType",
    "PrivateKeyBits",
    "CSRMaxPerSecond",
    "CSRMaxConcurrent",
    "SkipValidate",
    "PrivateKey",
    "RootCert",
    "DisableCrossSigning",
    "AcceptLegacyRoot",
    "Address",
    "Token",
    "AuthMethod",
    "RootPKIPath",
    "IntermediatePKIPath",
    "Namespace",
    "RootPKINamespace",
    "IntermediatePKINamespace",
    "CAFile",
    "CAPath",
    "CertFile",
    "KeyFile",
    "TLSServerName",
    "TLSSkipVerify",
    "ClusterID",
    "RotationPeriod",
];

/// The name among `names` that equals `name` apart from case, `_` and `-`.
pub fn find_name(names: &[&'static str], name: &str) -> Option<&'static str> {
    let letters =
        || name.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_lowercase());
    names
        .iter()
        .copied()
        .find(|known| known.bytes().map(|byte| byte.to_ascii_lowercase()).eq(letters()))
}

/// The usual spelling of a setting's name; `None` if it is unknown.
pub fn known_name(name: &str) -> Option<&'static str> {
    find_name(&NAMES, name)
}

/// The message about an unknown setting.
pub fn unknown_setting(name: &str) -> String {
    let nearest = spelling::nearest(&name.replace(['_', '-'], ""), NAMES).unwrap_or_default();
    format!("unknown setting {name:?}; did you mean {nearest}?")
}

/// Removes what earlier versions stored in plain text by mistake: a secret under a misspelled name, or a
/// private key in `RootCert`.
pub fn hide_accidental_secrets(settings: &mut Map<String, Value>) {
    for (name, value) in settings {
        match (known_name(name), value.as_str()) {
            (None, _) => *value = HIDDEN.into(),
            (Some("RootCert"), Some(text)) => *value = to_pem(&stored_certificates(text)).into(),
            (Some(_), _) => {}
        }
    }
}
