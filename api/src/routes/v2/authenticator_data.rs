//! Converts between the `data` field of authenticators in the v2 API and the variables that store
//! it.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use super::{
    invalid_parameter, reject_unknown_names, require_fields, string_field, unexpected,
    unprocessable,
};

/// An authenticator type, with its name in the v2 API and everywhere else.
pub(super) struct AuthenticatorType {
    pub(super) name: &'static str,
    pub(super) authenticator: &'static str,
    /// String fields of `data`, and the variables that store them.
    string_fields: &'static [(&'static str, &'static str)],
}

/// Fields under `identity` of the type jwt; [`AuthenticatorType::data_of`] handles the two that are
/// not strings.
const IDENTITY: [(&str, &str); 4] = [
    ("token_app_property", "token-app-property"),
    ("identity_path", "identity-path"),
    ("enforced_claims", "enforced-claims"),
    ("claim_aliases", "claim-aliases"),
];
const PUBLIC_KEYS: (&str, &str) = ("public_keys", "public-keys");

pub(super) const TYPES: [AuthenticatorType; 7] = [
    AuthenticatorType {
        name: "jwt",
        authenticator: "authn-jwt",
        string_fields: &[
            ("jwks_uri", "jwks-uri"),
            ("provider_uri", "provider-uri"),
            ("issuer", "issuer"),
            ("audience", "audience"),
            ("ca_cert", "ca-cert"),
        ],
    },
    AuthenticatorType {
        name: "oidc",
        authenticator: "authn-oidc",
        string_fields: &[
            ("provider_uri", "provider-uri"),
            ("id_token_user_property", "id-token-user-property"),
            ("client_id", "client-id"),
            ("client_secret", "client-secret"),
            ("redirect_uri", "redirect-uri"),
            ("claim_mapping", "claim-mapping"),
            ("name", "name"),
            ("ca_cert", "ca-cert"),
            ("token_ttl", "token-ttl"),
            ("provider_scope", "provider-scope"),
        ],
    },
    AuthenticatorType {
        name: "azure",
        authenticator: "authn-azure",
        string_fields: &[("provider_uri", "provider-uri")],
    },
    AuthenticatorType { name: "gcp", authenticator: "authn-gcp", string_fields: &[] },
    AuthenticatorType {
        name: "ldap",
        authenticator: "authn-ldap",
        string_fields: &[("bind_password", "bind-password"), ("tls_ca_cert", "tls-ca-cert")],
    },
    AuthenticatorType {
        name: "k8s",
        authenticator: "authn-k8s",
        string_fields: &[
            ("kubernetes/api_url", "kubernetes/api-url"),
            ("kubernetes/ca_cert", "kubernetes/ca-cert"),
            ("kubernetes/service_account_token", "kubernetes/service-account-token"),
            ("ca/cert", "ca/cert"),
            ("ca/key", "ca/key"),
        ],
    },
    AuthenticatorType { name: "aws", authenticator: "authn-iam", string_fields: &[] },
];

impl AuthenticatorType {
    pub(super) fn of_authenticator(authenticator: &str) -> Option<&'static Self> {
        TYPES.iter().find(|one| one.authenticator == authenticator)
    }

    /// Finds a type by its name in bodies and queries, or by the part after `authn-` in a path.
    pub(super) fn by_name(name: &str) -> Option<&'static Self> {
        TYPES.iter().find(|one| one.name == name || one.authenticator[6..] == *name)
    }

    /// Whether there is only one authenticator of this type, without a name of its own.
    pub(super) fn is_singleton(&self) -> bool {
        self.name == "gcp"
    }

    pub(super) fn takes_data(&self) -> bool {
        !self.string_fields.is_empty()
    }

    fn is_jwt(&self) -> bool {
        self.name == "jwt"
    }

    /// The variables that a body sets, with their values.
    pub(super) fn to_variables(
        &self,
        data: &Map<String, Value>,
    ) -> Result<BTreeMap<String, Zeroizing<String>>, ApiError> {
        let mut known: Vec<&str> = self.string_fields.iter().map(|(key, _)| *key).collect();
        if self.is_jwt() {
            known.extend([PUBLIC_KEYS.0, "identity"]);
        }
        reject_unknown_names(super::names(data), &known, unexpected)?;
        let mut variables = BTreeMap::new();
        for (key, variable) in self.string_fields {
            if let Some(value) = string_field(data, key)? {
                variables.insert((*variable).to_owned(), Zeroizing::new(value.to_owned()));
            }
        }
        match self.name {
            "jwt" => jwt_variables(data, &mut variables)?,
            "oidc" if data.contains_key("client_id") => {
                let needed =
                    ["provider_uri", "client_id", "client_secret", "redirect_uri", "claim_mapping"];
                require_fields(data, &needed)?;
            }
            "oidc" => require_fields(data, &["provider_uri", "id_token_user_property"])?,
            "azure" => require_fields(data, &["provider_uri"])?,
            _ => {}
        }
        Ok(variables)
    }

    /// All variables that this type can have.
    pub(super) fn variables(&self) -> impl Iterator<Item = &'static str> {
        let of_jwt = IDENTITY.iter().chain([&PUBLIC_KEYS]).filter(|_| self.is_jwt());
        self.string_fields.iter().chain(of_jwt).map(|(_, variable)| *variable)
    }

    /// Builds `data` from the variables that exist and that the caller may fetch.
    pub(super) fn data_of(&self, variables: &BTreeMap<&str, Zeroizing<String>>) -> Value {
        let mut data = Map::new();
        for (key, variable) in self.string_fields {
            if let Some(value) = variables.get(variable) {
                data.insert((*key).to_owned(), json!(value.as_str()));
            }
        }
        if self.is_jwt() {
            if let Some(keys) = variables.get(PUBLIC_KEYS.1) {
                let keys =
                    serde_json::from_str(keys).unwrap_or_else(|_no_json| json!(keys.as_str()));
                data.insert(PUBLIC_KEYS.0.to_owned(), keys);
            }
            let mut identity = Map::new();
            for (key, variable) in IDENTITY {
                let Some(value) = variables.get(variable) else { continue };
                let items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
                let value = match key {
                    "enforced_claims" => json!(items.collect::<Vec<_>>()),
                    "claim_aliases" => {
                        let pairs = items.filter_map(|item| item.split_once(':'));
                        json!(pairs.collect::<BTreeMap<_, _>>())
                    }
                    _ => json!(value.as_str()),
                };
                identity.insert(key.to_owned(), value);
            }
            if !identity.is_empty() {
                data.insert("identity".to_owned(), Value::Object(identity));
            }
        }
        Value::Object(data)
    }
}

/// The jwt variables that are not plain strings.
fn jwt_variables(
    data: &Map<String, Value>,
    variables: &mut BTreeMap<String, Zeroizing<String>>,
) -> Result<(), ApiError> {
    match data.get(PUBLIC_KEYS.0) {
        None | Some(Value::Null) => {}
        Some(keys @ Value::Object(_)) => {
            variables.insert(PUBLIC_KEYS.1.to_owned(), Zeroizing::new(keys.to_string()));
        }
        Some(_) => return Err(invalid_parameter(PUBLIC_KEYS.0, "it must be an object")),
    }
    let sources = ["jwks-uri", "provider-uri", PUBLIC_KEYS.1];
    let source_count = sources.iter().filter(|source| variables.contains_key(**source)).count();
    if source_count != 1 {
        return Err(unprocessable(
            "CONJ00190W Missing required parameter: exactly one of jwks_uri, public_keys",
        ));
    }
    if variables.contains_key(PUBLIC_KEYS.1) {
        require_fields(data, &["issuer"])?;
    }
    let identity = match data.get("identity") {
        None | Some(Value::Null) => return Ok(()),
        Some(Value::Object(identity)) => identity,
        Some(_) => return Err(invalid_parameter("identity", "it must be an object")),
    };
    reject_unknown_names(super::names(identity), &IDENTITY.map(|(key, _)| key), unexpected)?;
    for (key, variable) in &IDENTITY[..2] {
        if let Some(value) = string_field(identity, key)? {
            variables.insert((*variable).to_owned(), Zeroizing::new(value.to_owned()));
        }
    }
    match identity.get("enforced_claims") {
        None | Some(Value::Null) => {}
        Some(Value::Array(claims)) => {
            let claims = claim_names("enforced_claims", claims.iter())?;
            variables.insert("enforced-claims".to_owned(), Zeroizing::new(claims.join(",")));
        }
        Some(_) => return Err(invalid_parameter("enforced_claims", "it must be a list")),
    }
    match identity.get("claim_aliases") {
        None | Some(Value::Null) => {}
        Some(Value::Object(aliases)) => {
            let claims = claim_names("claim_aliases", aliases.values())?;
            let pairs = aliases.keys().zip(claims);
            let pairs: Vec<String> =
                pairs.map(|(alias, claim)| format!("{alias}:{claim}")).collect();
            variables.insert("claim-aliases".to_owned(), Zeroizing::new(pairs.join(",")));
        }
        Some(_) => return Err(invalid_parameter("claim_aliases", "it must be an object")),
    }
    Ok(())
}

/// Claim names, which must be valid in a comma-separated list.
fn claim_names<'a>(
    key: &str,
    values: impl Iterator<Item = &'a Value>,
) -> Result<Vec<&'a str>, ApiError> {
    let sound = |text: &&str| !text.is_empty() && !text.contains([',', ':']);
    let texts: Option<Vec<&str>> = values.map(|value| value.as_str().filter(sound)).collect();
    texts.ok_or_else(|| invalid_parameter(key, "its items must be claim names"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jwt_data_round_trips_through_variables() {
        let data = json!({
            "jwks_uri": "https://x", "identity": {
                "token_app_property": "sub", "enforced_claims": ["a", "b"],
                "claim_aliases": {"c": "d"},
            },
        });
        let jwt = AuthenticatorType::by_name("jwt").unwrap();
        let variables = jwt.to_variables(data.as_object().unwrap()).unwrap();
        assert_eq!(variables["enforced-claims"].as_str(), "a,b");
        assert_eq!(variables["claim-aliases"].as_str(), "c:d");
        let borrowed = variables.iter().map(|(name, value)| (name.as_str(), value.clone()));
        assert_eq!(jwt.data_of(&borrowed.collect()), data);
        assert_eq!(AuthenticatorType::by_name("iam").unwrap().name, "aws");
    }

    #[test]
    fn invalid_authenticator_data_is_refused() {
        let refused = |name: &str, data: Value| {
            let refusal =
                AuthenticatorType::by_name(name).unwrap().to_variables(data.as_object().unwrap());
            refusal.unwrap_err().reason().into_owned()
        };
        assert!(refused("jwt", json!({})).contains("exactly one of"));
        assert!(refused("jwt", json!({"public_keys": {}})).contains("parameter: issuer"));
        assert!(refused("azure", json!({})).contains("parameter: provider_uri"));
        assert!(refused("azure", json!({"provider_uri": 1})).contains("CONJ00192W"));
        assert!(refused("ldap", json!({"x": 1})).contains("not expected: 'x'"));
        assert!(
            refused("oidc", json!({"provider_uri": "x", "client_id": "y"}))
                .contains("client_secret, redirect_uri, claim_mapping")
        );
    }
}
