//! Logins at a Vault, as Consul configures them.

use conclave_api_core::pki::port::CaError;
use serde_json::{Map, Value, json};

use super::files::{SettingsFiles, is_pod_file};
use crate::error::failed;

/// Where a pod of Kubernetes has the token of its service account.
const POD_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";
/// Methods that take the parameters as they are.
const PLAIN: [&str; 9] =
    ["alicloud", "aws", "azure", "cert", "cf", "gcp", "github", "kerberos", "oci"];
/// Methods with the user's name in the path.
const BY_NAME: [&str; 4] = ["ldap", "okta", "radius", "userpass"];

/// A login: its type, where the method is mounted, and its parameters.
pub(super) struct AuthMethod {
    kind: String,
    mount: String,
    params: Map<String, Value>,
    files: SettingsFiles,
}

impl AuthMethod {
    pub(super) fn parse(
        method: &Map<String, Value>,
        files: SettingsFiles,
    ) -> Result<Self, CaError> {
        let field = |name: &str| {
            method.iter().find(|(key, _)| key.replace('_', "").eq_ignore_ascii_case(name))
        };
        let text = |name: &str| {
            let value = field(name).and_then(|(_, value)| value.as_str());
            value.unwrap_or_default().trim_matches('/').to_owned()
        };
        let refuse = |why: String| Err(failed(format!("error configuring provider: {why}")));
        let kind = text("type");
        if kind == "token" {
            return refuse(
                "'token' auth method is not supported via auth method configuration; please \
                 provide the token with the 'token' parameter in the CA configuration"
                    .to_owned(),
            );
        }
        let is_known = PLAIN.contains(&kind.as_str())
            || BY_NAME.contains(&kind.as_str())
            || matches!(kind.as_str(), "approle" | "jwt" | "kubernetes");
        if !is_known {
            return refuse(format!("auth method {kind:?} is not supported"));
        }
        let mount = Some(text("mountpath")).filter(|mount| !mount.is_empty());
        let params = field("params").and_then(|(_, value)| value.as_object()).cloned();
        Ok(Self {
            mount: mount.unwrap_or_else(|| kind.clone()),
            kind,
            params: params.unwrap_or_default(),
            files,
        })
    }

    /// Whether failed logins can lock an account. The other methods present signed proofs, which Vault also rejects
    /// while it cannot reach their issuer.
    pub(super) fn can_lock(&self) -> bool {
        self.kind == "approle" || BY_NAME.contains(&self.kind.as_str())
    }

    /// Whether the login sends the token of this node's own Kubernetes service account.
    pub(super) fn sends_pod_token(&self) -> bool {
        let is_default = self.kind == "kubernetes"
            && !self.params.contains_key("jwt")
            && !self.params.get("token_path").is_some_and(Value::is_string);
        let mut files = self.params.iter().filter(|(name, _)| name.ends_with("path"));
        is_default || files.any(|(_, path)| path.as_str().is_some_and(is_pod_file))
    }

    /// Path and body of the login. Files are read anew each time, since their content may change.
    pub(super) fn request(&self) -> Result<(String, Value), CaError> {
        let mut path = format!("auth/{}/login", self.mount);
        let mut body = self.params.clone();
        let mut from_file =
            |file: &str, field: &str, default: Option<&str>| -> Result<(), CaError> {
                let named = body.remove(file).and_then(|path| path.as_str().map(str::to_owned));
                let has_value = body.contains_key(field);
                let named = named.or_else(|| default.filter(|_| !has_value).map(str::to_owned));
                let Some(named) = named else { return Ok(()) };
                let text = self.files.read(file, &named)?;
                body.insert(field.to_owned(), text.trim().into());
                Ok(())
            };
        match self.kind.as_str() {
            "approle" => {
                from_file("role_id_file_path", "role_id", None)?;
                from_file("secret_id_file_path", "secret_id", None)?;
            }
            "jwt" => from_file("path", "jwt", None)?,
            "kubernetes" => from_file("token_path", "jwt", Some(POD_TOKEN))?,
            kind if BY_NAME.contains(&kind) => {
                let name = body.remove("username").unwrap_or_default();
                path = format!("{path}/{}", name.as_str().unwrap_or_default());
            }
            _ => {}
        }
        Ok((path, json!(body)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &Value) -> (String, Value) {
        let files = SettingsFiles(std::env::temp_dir());
        AuthMethod::parse(method.as_object().unwrap(), files).unwrap().request().unwrap()
    }

    #[test]
    fn logins_have_the_path_and_body_that_a_vault_expects() {
        let secret = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(secret.path(), "s\n").unwrap();
        let params = json!({"role_id": "r", "secret_id_file_path": secret.path()});
        assert_eq!(
            request(&json!({"Type": "approle", "MountPath": "apps/", "Params": params})),
            ("auth/apps/login".to_owned(), json!({"role_id": "r", "secret_id": "s"}))
        );
        let params = json!({"username": "ann", "password": "p"});
        assert_eq!(
            request(&json!({"type": "ldap", "params": params})),
            ("auth/ldap/login/ann".to_owned(), json!({"password": "p"}))
        );
        let refusal = |kind: &str| {
            let method = json!({"Type": kind});
            let files = SettingsFiles(std::env::temp_dir());
            AuthMethod::parse(method.as_object().unwrap(), files).err().unwrap().to_string()
        };
        assert!(refusal("token").contains("please provide the token"));
        assert!(refusal("x").ends_with("auth method \"x\" is not supported"));
    }
}
