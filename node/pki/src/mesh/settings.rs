//! The settings of a CA as clients of Consul write them: names in any spelling, numbers and durations
//! also as text. Texts of errors are those that clients know.

use std::time::Duration;

use conclave_api_core::pki::mesh_settings::{HIDDEN, find_name, known_name, unknown_setting};
use conclave_api_core::pki::port::CaError;
use conclave_domain::rules::pki::policy::profile::KeyType;
use conclave_domain::types::duration::{format_go, parse_go};
use conclave_x509::file::{self, stored_certificates};
use conclave_x509::to_pem;
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use crate::error::{misconfigured, refused_setting};

/// The provider whose keys are in the state, by the name that clients know.
pub const BUILT_IN: &str = "consul";
/// The provider whose keys are in a Vault.
pub const VAULT: &str = "vault";
/// Settings that are never shown.
const SECRETS: [&str; 3] = ["PrivateKey", "Token", "KeyFile"];
/// Settings that decide which server receives the secrets.
const DESTINATION: [&str; 5] = ["Address", "CAFile", "CAPath", "TLSServerName", "TLSSkipVerify"];
/// Settings that only the provider `vault` has.
const VAULT_PATHS: [&str; 2] = ["RootPKIPath", "IntermediatePKIPath"];
const AUTH_METHOD_FIELDS: [&str; 3] = ["Type", "MountPath", "Params"];
const HOUR: Duration = Duration::from_hours(1);

/// Settings by name, as they are sent and stored.
pub(crate) type RawSettings = Map<String, Value>;

/// The settings that all providers have.
#[derive(Debug, Clone)]
pub(crate) struct CaSettings {
    /// How long certificates of services are valid.
    pub(crate) leaf_ttl: Duration,
    /// How long an intermediate is valid.
    pub(crate) intermediate_ttl: Duration,
    /// How long a generated root is valid.
    pub(crate) root_ttl: Duration,
    /// The key of a generated root or intermediate.
    pub(crate) key: KeyType,
    /// Most certificates that one node issues in a second; 0 for no limit.
    pub(crate) per_second: f64,
    /// Most that it issues at the same time, if there is no limit by time; 0 for no limit.
    pub(crate) concurrent: u32,
    /// Whether a root of 2018, whose only extension is its name, is accepted.
    pub(crate) accepts_legacy_root: bool,
    /// Whether the root never signs the next one.
    pub(crate) never_cross_signs: bool,
}

/// The settings of a new CA.
pub fn defaults() -> RawSettings {
    let settings = json!({
        "LeafCertTTL": "72h",
        "IntermediateCertTTL": "8760h",
        "RootCertTTL": "87600h",
    });
    settings.as_object().cloned().unwrap_or_default()
}

/// Checks `connect.ca_config`, and completes it with the defaults. Settings that are incomplete, or meant for
/// another provider, are refused, because they would lead to a generated root.
pub fn initial_settings(provider: &str, configured: RawSettings) -> Result<RawSettings, CaError> {
    let mut settings = defaults();
    settings.extend(read(configured, &Map::new())?);
    CaSettings::parse(&settings)?;
    let has = |name: &str| settings.contains_key(name);
    let (required, foreign): (&[&str], &[&str]) = match provider {
        VAULT => (&["Address", "RootPKIPath", "IntermediatePKIPath"], &["RootCert", "PrivateKey"]),
        _ if has("RootCert") => (&["RootCert", "PrivateKey"], &VAULT_PATHS),
        _ if has("PrivateKey") => (&["PrivateKey"], &VAULT_PATHS),
        _ => (&[], &VAULT_PATHS),
    };
    if let Some(name) = foreign.iter().find(|name| has(name)) {
        return Err(refused_setting(format!(
            "the provider {provider} has no setting {name}; correct connect.ca_provider"
        )));
    }
    let is_blank = |name: &&&str| {
        settings.get(**name).and_then(Value::as_str).is_none_or(|text| text.trim().is_empty())
    };
    match required.iter().find(is_blank) {
        Some(name) => Err(refused_setting(format!("{name} is missing or empty; provide it"))),
        None => Ok(settings),
    }
}

/// The settings with their usual names, without those that are null.
pub(super) fn canonical(sent: RawSettings) -> Result<RawSettings, CaError> {
    let mut settings = Map::new();
    for (name, value) in sent.into_iter().filter(|(_, value)| !value.is_null()) {
        let name = known_name(&name).map_or(name, str::to_owned);
        if settings.insert(name.clone(), value).is_some() {
            return Err(refused_setting(format!(
                "{name} is set twice, in different spellings; remove one"
            )));
        }
    }
    Ok(settings)
}

/// Stored settings in the form that [`read`] gives new ones. Earlier versions stored the text of `RootCert`
/// unchanged, and ignored names with hyphens, whose values may therefore be invalid.
pub(super) fn stored(raw: RawSettings) -> RawSettings {
    let mut raw = canonical(raw.clone())
        .ok()
        .filter(|renamed| CaSettings::parse(renamed).is_ok())
        .unwrap_or(raw);
    if let Some(Value::String(root)) = raw.get_mut("RootCert") {
        *root = to_pem(&stored_certificates(root));
    }
    raw
}

/// Checks the settings that a client has sent, and completes them with the stored secrets. An unknown
/// setting is accepted only if it is stored already.
pub fn read(sent: RawSettings, stored: &RawSettings) -> Result<RawSettings, CaError> {
    let mut sent = canonical(sent)?;
    if let Some(name) =
        sent.keys().find(|name| known_name(name).is_none() && !stored.contains_key(*name))
    {
        return Err(refused_setting(unknown_setting(name)));
    }
    check_types(&sent)?;
    let fields = |settings: &RawSettings| -> Vec<String> {
        settings
            .get("AuthMethod")
            .and_then(Value::as_object)
            .into_iter()
            .flat_map(Map::keys)
            .cloned()
            .collect()
    };
    let is_unknown = |name: &String| {
        find_name(&AUTH_METHOD_FIELDS, name).is_none() && !fields(stored).contains(name)
    };
    if let Some(name) = fields(&sent).into_iter().find(is_unknown) {
        return Err(refused_setting(format!(
            "the field {name:?} of AuthMethod is unknown; use Type, MountPath or Params"
        )));
    }
    if let Some(Value::String(root)) = sent.get_mut("RootCert") {
        let chain = if root.trim().is_empty() {
            Ok(Vec::new())
        } else {
            file::certificates(root.as_bytes())
        };
        *root = to_pem(
            &chain.map_err(|error| refused_setting(format!("RootCert cannot be read: {error}")))?,
        );
    }
    let settings = with_stored_secrets(sent, stored)?;
    let has_key = |settings: &RawSettings| secret(settings, "PrivateKey").is_some();
    if has_key(stored) && settings.contains_key("PrivateKey") && !has_key(&settings) {
        return Err(refused_setting(
            "PrivateKey is empty; omit it and RootCert to have a root generated",
        ));
    }
    Ok(settings)
}

/// A value of the wrong type would otherwise be taken for a missing one.
fn check_types(settings: &RawSettings) -> Result<(), CaError> {
    for (name, value) in settings {
        let (is_valid, expected) = match known_name(name) {
            Some("SkipValidate" | "DisableCrossSigning" | "AcceptLegacyRoot" | "TLSSkipVerify") => {
                let is_text = matches!(value.as_str(), Some("true" | "false" | "1" | "0" | ""));
                (value.is_boolean() || is_text, "true or false")
            }
            Some("AuthMethod") => (value.is_object(), "an object"),
            Some(known) if !known.ends_with("TTL") && !known.starts_with("CSRMax") => (
                value.is_string() || matches!(known, "PrivateKeyBits" | "RotationPeriod"),
                "a string",
            ),
            Some(_) | None => continue,
        };
        if !is_valid {
            return Err(refused_setting(format!("{name} must be {expected}")));
        }
    }
    Ok(())
}

/// Whether two configurations send their secrets to the same server.
pub(super) fn has_same_destination(one: &RawSettings, other: &RawSettings) -> bool {
    let value = |settings: &RawSettings, name: &str| match name {
        "TLSSkipVerify" => flag(settings, name).to_string(),
        _ => text(settings, name).trim_end_matches('/').to_owned(),
    };
    DESTINATION.iter().all(|name| value(one, name) == value(other, name))
}

/// The settings as they may be shown.
pub(crate) fn redacted(settings: &RawSettings) -> RawSettings {
    let mut shown = settings.clone();
    for name in SECRETS {
        if shown.get(name).is_some_and(|value| value.as_str() != Some("")) {
            shown.insert(name.to_owned(), HIDDEN.into());
        }
    }
    if let Some(Value::Object(params)) = auth_params_mut(&mut shown) {
        params.values_mut().for_each(|value| *value = HIDDEN.into());
    }
    shown
}

/// The credentials for Vault in stored settings, each with the name of its setting.
pub fn vault_credentials(settings: &Value) -> impl Iterator<Item = (&'static str, &Value)> {
    fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
        let (_, value) =
            object.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?;
        (!value.is_null() && value != "").then_some(value)
    }
    let params = field(settings, "AuthMethod").and_then(|method| field(method, "Params"));
    let all = [("Token", field(settings, "Token")), ("AuthMethod", params)];
    all.into_iter().filter_map(|(name, value)| Some((name, value?)))
}

fn auth_params_mut(settings: &mut RawSettings) -> Option<&mut Value> {
    let method = settings.get_mut("AuthMethod")?.as_object_mut()?;
    let name = method.keys().find(|name| name.eq_ignore_ascii_case("params"))?.clone();
    method.get_mut(&name)
}

/// Puts the stored secrets where a client sent back what it was shown, or left them out and changed
/// nothing else. A stored secret is never sent to another server.
fn with_stored_secrets(
    mut sent: RawSettings,
    stored: &RawSettings,
) -> Result<RawSettings, CaError> {
    let may_reuse = has_same_destination(&sent, stored);
    let restore = |name: &str, value: &mut Value, known: Option<&Value>| {
        if *value != HIDDEN {
            return Ok(());
        }
        *value = match known {
            Some(secret) if may_reuse => secret.clone(),
            Some(_) => {
                return Err(refused_setting(format!(
                    "{name} is \"{HIDDEN}\", but a stored secret is not sent to another server; provide it \
                     again when you change Address, CAFile or TLSServerName"
                )));
            }
            None => {
                return Err(refused_setting(format!(
                    "{name} is \"{HIDDEN}\", but no value is stored; provide it"
                )));
            }
        };
        Ok(())
    };
    for (name, value) in sent
        .iter_mut()
        .filter(|(name, _)| SECRETS.contains(&name.as_str()) || known_name(name).is_none())
    {
        restore(name, value, stored.get(name))?;
    }
    let mut known = stored.clone();
    let known = auth_params_mut(&mut known).map_or_default(Value::take);
    if let Some(Value::Object(params)) = auth_params_mut(&mut sent) {
        for (name, value) in params {
            restore(name, value, known.get(name))?;
        }
    }
    let mut completed = sent.clone();
    for name in SECRETS {
        if let (None, Some(secret)) = (sent.get(name), stored.get(name)) {
            completed.insert(name.to_owned(), secret.clone());
        }
    }
    Ok(if completed == *stored { completed } else { sent })
}

/// A text setting; empty if it is not set.
pub fn text(settings: &RawSettings, name: &str) -> String {
    settings.get(name).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// A secret text setting.
pub fn secret(settings: &RawSettings, name: &str) -> Option<Zeroizing<String>> {
    let value = settings.get(name)?.as_str()?;
    (!value.trim().is_empty()).then(|| Zeroizing::new(value.to_owned()))
}

/// A switch, also as text.
pub fn flag(settings: &RawSettings, name: &str) -> bool {
    match settings.get(name) {
        Some(Value::Bool(flag)) => *flag,
        Some(Value::String(text)) => text == "true" || text == "1",
        _ => false,
    }
}

fn duration(settings: &RawSettings, name: &str, default: Duration) -> Result<Duration, CaError> {
    let parsed = match settings.get(name) {
        None => return Ok(default),
        Some(Value::String(text)) => parse_go(text),
        Some(Value::Number(number)) => number.as_u64().map(Duration::from_nanos),
        Some(_) => None,
    };
    parsed.ok_or_else(|| {
        misconfigured(format!("{name} is not a valid duration; use a value such as \"72h\""))
    })
}

fn number(settings: &RawSettings, name: &str, default: f64) -> Result<f64, CaError> {
    let parsed = match settings.get(name) {
        None => return Ok(default),
        Some(Value::String(text)) => text.trim().parse().ok(),
        Some(value) => value.as_f64(),
    };
    parsed
        .filter(|number: &f64| number.is_finite() && *number >= 0.0)
        .ok_or_else(|| misconfigured(format!("{name} must be a non-negative number")))
}

impl CaSettings {
    /// Reads and checks the settings.
    pub(crate) fn parse(settings: &RawSettings) -> Result<Self, CaError> {
        let leaf = duration(settings, "LeafCertTTL", 72 * HOUR)?;
        let intermediate = duration(settings, "IntermediateCertTTL", 8760 * HOUR)?;
        let root = duration(settings, "RootCertTTL", 87_600 * HOUR)?;
        let bits = number(settings, "PrivateKeyBits", 256.0)?;
        let kind = settings.get("PrivateKeyType").and_then(Value::as_str).unwrap_or("ec");
        let is_checked = !flag(settings, "SkipValidate");
        if is_checked {
            validate_lifetimes(leaf, intermediate, root)?;
        }
        // Whole numbers of this size are exact.
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a few bits")]
        let bits = bits as u16;
        let key = match kind {
            "ec" if bits == 224 => {
                return Err(misconfigured("many TLS libraries reject 224-bit EC keys; use 256"));
            }
            "ec" if bits == 256 => KeyType::EcP256,
            "ec" if bits == 384 => KeyType::EcP384,
            "ec" if bits == 521 => KeyType::EcP521,
            "ec" => {
                let text = "EC key length must be one of (224, 256, 384, 521) bits";
                return Err(misconfigured(text));
            }
            "rsa" if matches!(bits, 2048 | 4096) => KeyType::Rsa(bits),
            "rsa" => {
                return Err(misconfigured("RSA key length must be 2048 or 4096 bits"));
            }
            _ => {
                let text = "private key type must be either 'ec' or 'rsa'";
                return Err(misconfigured(text));
            }
        };
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "saturates")]
        let concurrent = number(settings, "CSRMaxConcurrent", 0.0)? as u32;
        Ok(Self {
            leaf_ttl: leaf,
            intermediate_ttl: intermediate,
            root_ttl: root,
            key,
            per_second: number(settings, "CSRMaxPerSecond", 50.0)?,
            concurrent,
            accepts_legacy_root: flag(settings, "AcceptLegacyRoot"),
            never_cross_signs: flag(settings, "DisableCrossSigning"),
        })
    }
}

/// The first rule that is broken, in the order in which clients know them.
fn validate_lifetimes(
    leaf: Duration,
    intermediate: Duration,
    root: Duration,
) -> Result<(), CaError> {
    if root < intermediate {
        return Err(misconfigured(format!(
            "root cert TTL is set and is not greater than intermediate cert ttl. root cert ttl: \
             {}, intermediate cert ttl: {}",
            format_go(root),
            format_go(intermediate)
        )));
    }
    if leaf < HOUR {
        let text = "leaf cert TTL must be greater or equal than 1h0m0s";
        return Err(misconfigured(text));
    }
    if leaf > 8760 * HOUR {
        return Err(misconfigured("leaf cert TTL must be less than 8760h0m0s"));
    }
    if intermediate < 3 * HOUR {
        let text = "Intermediate Cert TTL must be greater or equal than 3h";
        return Err(misconfigured(text));
    }
    if intermediate < 3 * leaf {
        return Err(misconfigured(format!(
            "Intermediate Cert TTL must be greater or equal than 3 * LeafCertTTL (>={}).",
            format_go(3 * leaf)
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(value: &Value) -> RawSettings {
        canonical(value.as_object().unwrap().clone()).unwrap()
    }

    fn refusal(value: &Value) -> String {
        CaSettings::parse(&map(value)).unwrap_err().to_string()
    }

    #[test]
    fn settings_are_read_in_any_spelling() {
        let sent = json!({"leaf_cert_ttl": "24h", "privatekeybits": "384", "csr_max_per_second": 0,
            "RotationPeriod": "2160h", "RootCert": null});
        let settings = map(&sent);
        let names: Vec<&String> = settings.keys().collect();
        assert_eq!(names, ["CSRMaxPerSecond", "LeafCertTTL", "PrivateKeyBits", "RotationPeriod"]);
        let parsed = CaSettings::parse(&settings).unwrap();
        assert_eq!((parsed.leaf_ttl, parsed.key), (24 * HOUR, KeyType::EcP384));
        assert!(parsed.per_second.abs() < f64::EPSILON);
    }

    #[test]
    fn invalid_settings_are_refused_with_the_texts_that_clients_know() {
        for (sent, text) in [
            (json!({"LeafCertTTL": "59m"}), "leaf cert TTL must be greater or equal than 1h0m0s"),
            (json!({"LeafCertTTL": "8761h"}), "leaf cert TTL must be less than 8760h0m0s"),
            (
                json!({"IntermediateCertTTL": "2h"}),
                "Intermediate Cert TTL must be greater or equal than 3h",
            ),
            (
                json!({"IntermediateCertTTL": "100h"}),
                "Intermediate Cert TTL must be greater or equal than 3 * LeafCertTTL (>=216h0m0s).",
            ),
            (
                json!({"RootCertTTL": "3h", "IntermediateCertTTL": "4h"}),
                "root cert TTL is set and is not greater than intermediate cert ttl. root cert ttl: \
                 3h0m0s, intermediate cert ttl: 4h0m0s",
            ),
            (json!({"PrivateKeyType": "dsa"}), "private key type must be either 'ec' or 'rsa'"),
            (json!({"PrivateKeyType": "rsa"}), "RSA key length must be 2048 or 4096 bits"),
            (
                json!({"PrivateKeyBits": 255}),
                "EC key length must be one of (224, 256, 384, 521) bits",
            ),
        ] {
            assert_eq!(refusal(&sent), format!("error configuring provider: {text}"), "{sent}");
        }
        let short = json!({"LeafCertTTL": "500ms", "SkipValidate": true});
        assert_eq!(CaSettings::parse(&map(&short)).unwrap().leaf_ttl, Duration::from_millis(500));
    }

    #[test]
    fn hidden_and_omitted_secrets_are_kept_if_nothing_else_changes() {
        let stored = map(&json!({"PrivateKey": "k", "LeafCertTTL": "72h",
            "AuthMethod": {"Type": "approle", "Params": {"secret_id": "s"}}}));
        let shown = redacted(&stored);
        assert!(!Value::Object(shown.clone()).to_string().contains("\"s\""));
        assert_eq!(read(shown.clone(), &stored).unwrap(), stored);
        let mut without = shown.clone();
        without.remove("PrivateKey");
        assert_eq!(read(without, &stored).unwrap(), stored);
        let mut edited = shown;
        edited.insert("LeafCertTTL".to_owned(), "24h".into());
        assert_eq!(read(edited, &stored).unwrap()["PrivateKey"], "k");
    }

    #[test]
    fn stored_secret_is_not_reused_for_another_server() {
        let login = json!({"Type": "approle", "Params": {"secret_id": "s"}});
        for secret in [json!({"Token": "t"}), json!({"AuthMethod": login}), json!({"KeyFile": "k"})]
        {
            let mut stored = map(&json!({"Address": "https://a.example"}));
            stored.extend(map(&secret));
            for (name, value) in
                [("Address", "https://b.example"), ("CAFile", "b.pem"), ("TLSServerName", "b")]
            {
                let mut edited = redacted(&stored);
                edited.insert(name.to_owned(), value.into());
                assert!(
                    matches!(read(edited, &stored), Err(CaError::BadRequest(_))),
                    "{secret} {name}"
                );
            }
        }
    }

    #[test]
    fn initial_settings_that_would_generate_a_root_by_mistake_are_refused() {
        let vault =
            json!({"address": "https://a", "root_pki_path": "r", "intermediate_pki_path": "i"});
        assert!(
            initial_settings(VAULT, map(&vault)).is_ok()
                && initial_settings(BUILT_IN, Map::new()).is_ok()
        );
        let mut misspelled = vault.clone();
        misspelled["auth_method"] = json!({"type": "approle", "mountpth": "x"});
        for (provider, settings) in [
            (BUILT_IN, vault),
            (BUILT_IN, json!({"root_cert": "", "private_key": ""})),
            (BUILT_IN, json!({"private_key": " "})),
            (VAULT, json!({})),
            (VAULT, misspelled),
        ] {
            assert!(
                matches!(initial_settings(provider, map(&settings)), Err(CaError::BadRequest(_))),
                "{settings}"
            );
        }
    }

    #[test]
    fn unknown_setting_is_refused_unless_it_is_stored() {
        let misspelled = map(&json!({"LeafCertTLL": "2h"}));
        let error = read(misspelled.clone(), &defaults()).unwrap_err();
        assert!(error.to_string().ends_with("LeafCertTTL?"), "{error}");
        assert_eq!(read(map(&json!({"LeafCertTLL": HIDDEN})), &misspelled).unwrap(), misspelled);
        assert!(
            read(map(&json!({"leaf-cert-ttl": "2h"})), &defaults())
                .unwrap()
                .contains_key("LeafCertTTL")
        );
        assert!(read(map(&json!({"RootCert": 1})), &defaults()).is_err());
    }
}
