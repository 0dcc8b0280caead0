//! The section `[unseal]` of the configuration: how the node gets its master key.

use std::fmt;
use std::path::{Path, PathBuf};

use super::checker::Checker;
use super::cloud_settings::CloudSettings;
use super::declaration::section;
use super::error::invalid;
use super::files::{LoadPurpose, check_readable};
use super::given::{path, string, string_if_set};
use super::kms::{KMS_METHODS, KmsConfig, read_kms};
use super::node::NodeConfig;

section! {
    /// Use this section instead of `node.master_key_file` to obtain the master key from another source. For a key, a
    /// passphrase or an HSM, set at most one of `file`, `credential` and `descriptor`. With a passphrase you can omit
    /// all three, in which case an operator must run `conclave cluster unseal` after every start. The settings from `endpoint`
    /// on apply only to a key management service (KMS). To apply a new method to an existing node, run
    /// `conclave cluster keys rewrap`.
    UnsealSection = "unseal", Optional {
        /// The unseal method: `"key"` for a key of 64 hexadecimal digits, `"passphrase"` for a passphrase, `"pkcs11"`
        /// for a hardware security module (HSM), `"shares"` for recovery shares alone, or one of the KMS methods
        /// `"transit"` (Vault and OpenBao), `"awskms"`, `"azurekeyvault"` and `"gcpckms"`.
        by: String = "by".example("passphrase"), string;

        /// A file that contains the key, the passphrase or the HSM PIN. It must be readable only by its owner.
        file: Option<String> = "file".example("/etc/conclave/passphrase"), string_if_set;

        /// The name of a systemd credential that contains the key, the passphrase or the HSM PIN. Provide it with
        /// `LoadCredential=` or `LoadCredentialEncrypted=` in the unit.
        credential: Option<String> = "credential".example("conclave-master"), string_if_set;

        /// The name of an environment variable that contains the number of an open file descriptor. The node reads the
        /// key, the passphrase or the HSM PIN from this descriptor.
        descriptor: Option<String> = "descriptor".example("CONCLAVE_SECRET_FD"), string_if_set;

        /// The absolute path of the PKCS #11 library. It is required for the `"pkcs11"` method.
        module: Option<String> = "module".example("/usr/lib/softhsm/libsofthsm2.so"), string_if_set;

        /// The label of the PKCS #11 token. It is required for the `"pkcs11"` method.
        token: Option<String> = "token".example("conclave"), string_if_set;

        /// For `"pkcs11"`, the label of the AES key in the token. The key is generated if it does not exist, and the
        /// default label is `"conclave"`. A KMS method requires the name of an existing key: its name in the transit
        /// engine or in Azure Key Vault, its ID, ARN or alias in AWS, or its full resource name in Google Cloud.
        key: Option<String> = "key".example(KEY_LABEL), string_if_set;

        /// The HTTPS URL of the KMS, without a path. Plain HTTP is accepted for a service on the same machine. It is
        /// required for `"transit"` and `"azurekeyvault"`. For the others, the default is the public endpoint.
        endpoint: Option<String> = "endpoint".example("https://vault.example.com:8200"), string_if_set;

        /// A PEM file with the CA certificates used to verify the endpoint. By default, the system's CA certificates
        /// are used.
        ca_file: Option<String> = "ca_file".example("kms-ca.pem"), string_if_set;

        /// The region of the key. It is required for `"awskms"`, unless `unseal.key` is an ARN.
        region: Option<String> = "region".example("eu-west-1"), string_if_set;

        /// The path of the transit secrets engine. The default is `"transit"`.
        mount: Option<String> = "mount".example("transit"), string_if_set;

        /// The Vault or OpenBao namespace that contains the transit engine and the authentication method.
        namespace: Option<String> = "namespace".example("platform"), string_if_set;

        /// The only source of credentials for the KMS. For `"transit"`: `"token"` (the default), `"approle"` or
        /// `"jwt"`. For `"awskms"`: `"file"` (the default), `"instance"`, `"web-identity"`, `"ecs-task"` or
        /// `"eks-pod"`. For `"azurekeyvault"`: `"instance"` or `"web-identity"`. For `"gcpckms"`: `"instance"`.
        credentials: Option<String> = "credentials".example("instance"), string_if_set;

        /// The AWS shared credentials file for the source `"file"`, or the file that contains the secret ID for
        /// `"approle"`. It is read for each attempt.
        credentials_file: Option<String> = "credentials_file".example("/etc/conclave/kms-credentials"), string_if_set;

        /// The URL, without a path, of the metadata or token service that issues the credentials. The default is the
        /// cloud provider's standard address for `unseal.credentials`.
        credentials_endpoint: Option<String> = "credentials_endpoint".example("https://sts.example.com"), string_if_set;

        /// The file that contains the token for the sources `"token"`, `"jwt"`, `"web-identity"` and `"eks-pod"`. It is
        /// read for each attempt.
        token_file: Option<String> = "token_file".example("/etc/conclave/kms-token"), string_if_set;

        /// The path of the authentication method for the sources `"approle"` and `"jwt"`. The default is the name of
        /// the source. To use Vault's Kubernetes method, specify its path with the source `"jwt"`.
        auth_path: Option<String> = "auth_path".example("kubernetes"), string_if_set;

        /// The role to log in with. It is required for the source `"jwt"`.
        role: Option<String> = "role".example("conclave"), string_if_set;

        /// The role ID. It is required for the source `"approle"`.
        role_id: Option<String> = "role_id".example("59d6d1ca-47bb-4e7e-a40b-8be3bc5a0ba8"), string_if_set;

        /// The AWS role to assume. It is required for `"awskms"` with the source `"web-identity"`.
        role_arn: Option<String> = "role_arn".example("arn:aws:iam::123456789012:role/conclave"), string_if_set;

        /// The client ID of the Azure identity. It is required for the source `"web-identity"`. With `"instance"`, it
        /// selects a user-assigned managed identity.
        client_id: Option<String> = "client_id".example("00001111-aaaa-2222-bbbb-3333cccc4444"), string_if_set;

        /// The ID of the Microsoft Entra tenant. It is required for `"azurekeyvault"` with the source `"web-identity"`.
        tenant_id: Option<String> = "tenant_id".example("aaaabbbb-0000-cccc-1111-dddd2222eeee"), string_if_set;
    }
}

/// How the node gets its master key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnsealConfig {
    /// The secret is the key.
    Key(SecretSource),
    /// The secret is a passphrase.
    Passphrase(SecretSource),
    /// The secret is the PIN of an HSM that opens the key.
    Pkcs11(Pkcs11Config),
    /// A key management service opens the key.
    Kms(Box<KmsConfig>),
    /// People enter recovery shares.
    Shares,
}

/// The source of a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecretSource {
    /// A file that only its owner may read.
    File(PathBuf),
    /// The systemd credential with this name, in `CREDENTIALS_DIRECTORY`.
    Credential(String),
    /// An open file descriptor, whose number is in the environment variable with this name.
    Descriptor(String),
    /// A person types it.
    Prompt,
}

/// The settings of an HSM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pkcs11Config {
    /// Its PKCS#11 library.
    pub module: PathBuf,
    /// The label of the token.
    pub token: String,
    /// The label of the AES key in it.
    pub key: String,
    /// Where the PIN comes from.
    pub pin: SecretSource,
}

impl UnsealConfig {
    /// The name of the method.
    pub const fn method(&self) -> &'static str {
        match self {
            Self::Key(_) => "key",
            Self::Passphrase(_) => "passphrase",
            Self::Pkcs11(_) => "pkcs11",
            Self::Kms(kms) => kms.method(),
            Self::Shares => "shares",
        }
    }

    /// Where its secret comes from, if it has one.
    pub const fn source(&self) -> Option<&SecretSource> {
        match self {
            Self::Key(source) | Self::Passphrase(source) => Some(source),
            Self::Pkcs11(config) => Some(&config.pin),
            Self::Kms(_) | Self::Shares => None,
        }
    }

    /// Whether a person types a passphrase.
    pub fn is_typed(&self) -> bool {
        self.source() == Some(&SecretSource::Prompt)
    }
}

impl fmt::Display for UnsealConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(source) => write!(f, "key: {source}"),
            Self::Passphrase(source) => write!(f, "passphrase: {source}"),
            Self::Kms(kms) => kms.fmt(f),
            Self::Shares => f.write_str("shares: typed"),
            Self::Pkcs11(config) => {
                let Pkcs11Config { token, key, pin, .. } = config;
                write!(f, "pkcs11: token {token:?}, key {key:?}, PIN: {pin}")
            }
        }
    }
}

/// The default label of the key in the HSM.
const KEY_LABEL: &str = "conclave";

/// A data directory with this file belongs to a cluster, so its master key exists.
const NODE_FILE: &str = "node.json";

/// Such a node starts without its secret, and waits for recovery shares.
fn has_recovery_shares(data: &Path) -> bool {
    let text = std::fs::read(data.join("unseal.json")).unwrap_or_default();
    serde_json::from_slice::<serde_json::Value>(&text)
        .is_ok_and(|file| file["recovery"].is_object())
}

/// Validates the section, or its short form `node.master_key_file`.
pub(super) fn read_unseal(
    node: Option<&NodeConfig>,
    checker: &mut Checker<'_>,
) -> Option<UnsealConfig> {
    let raw = UnsealSection::read(checker)?;
    let data = node.map(|node| &*node.data);
    let (raw, file_key) =
        match (checker.has_section("unseal"), node.and_then(|node| node.master_key_file.clone())) {
            (true, None) => (raw, "unseal.file"),
            (false, Some(file)) => (
                UnsealSection { by: "key".to_owned(), file: Some(file), ..raw },
                "node.master_key_file",
            ),
            (true, Some(file)) => {
                let fix =
                    "remove it, because [unseal] already specifies the source of the master key";
                return checker.check(Err(invalid("node.master_key_file", file, fix)));
            }
            (false, None) if checker.sources.file.contains_key("node.master_key_file") => {
                return None;
            }
            (false, None) => {
                let fix = "specify the path of the master key file, or add an [unseal] section";
                return checker.check(Err(invalid("node.master_key_file", "", fix)));
            }
        };
    let mut settings = CloudSettings::new(&method_settings(&raw), checker);
    let used: &[&str] = match raw.by.as_str() {
        method if KMS_METHODS.contains(&method) => {
            return read_kms(settings, method).map(|kms| UnsealConfig::Kms(Box::new(kms)));
        }
        "key" | "passphrase" => &["file", "credential", "descriptor"],
        "pkcs11" => &["file", "credential", "descriptor", "module", "token", "key"],
        "shares" => &[],
        other => {
            let fix = format!(
                "specify \"key\", \"passphrase\", \"pkcs11\", \"shares\", or one of the KMS methods {KMS_METHODS:?}"
            );
            return checker.check(Err(invalid("unseal.by", other, fix)));
        }
    };
    for name in used {
        settings.take(name);
    }
    for name in ["module", "token"] {
        if let Some(value) = settings.take(name) {
            settings.refuse::<()>(name, &value, "remove it, or set unseal.by = \"pkcs11\"");
        }
    }
    settings.refuse_unused(&format!(
        "remove this setting, which does not apply to unseal.by = {:?}",
        raw.by
    ));
    let is_start = checker.purpose == LoadPurpose::Start;
    let needs_files = is_start && !data.is_some_and(has_recovery_shares);
    let source = parse_source(&raw, file_key, data, needs_files, checker);
    let needs_source = |what: &str| {
        let fix = format!(
            "set one of file, credential or descriptor to specify the source of the {what}"
        );
        invalid("unseal.by", &raw.by, fix)
    };
    match raw.by.as_str() {
        "key" if source == Some(SecretSource::Prompt) => checker.check(Err(needs_source("key"))),
        "key" => source.map(UnsealConfig::Key),
        "passphrase" => source.map(UnsealConfig::Passphrase),
        "pkcs11" => {
            if source == Some(SecretSource::Prompt) {
                checker.refuse(needs_source("PIN"));
            }
            let module = PathBuf::from(raw.module.unwrap_or_default());
            if !module.is_absolute() {
                let fix = "specify the absolute path of the HSM's PKCS#11 library, such as \
                 \"/usr/lib/softhsm/libsofthsm2.so\"";
                checker.refuse(invalid("unseal.module", module.display(), fix));
            } else if needs_files {
                checker.check(check_readable("unseal.module", &module));
            }
            let token = raw.token.unwrap_or_default();
            if token.is_empty() {
                checker.refuse(invalid("unseal.token", "", "specify the label of the HSM's token"));
            }
            let key = raw.key.unwrap_or_else(|| KEY_LABEL.to_owned());
            if key.is_empty() {
                checker.refuse(invalid(
                    "unseal.key",
                    "",
                    "specify the label of a key in the token",
                ));
            }
            Some(UnsealConfig::Pkcs11(Pkcs11Config { module, token, key, pin: source? }))
        }
        _ => Some(UnsealConfig::Shares),
    }
}

/// All settings that only some methods use.
fn method_settings(raw: &UnsealSection) -> [(&'static str, &Option<String>); 21] {
    [
        ("unseal.file", &raw.file),
        ("unseal.credential", &raw.credential),
        ("unseal.descriptor", &raw.descriptor),
        ("unseal.module", &raw.module),
        ("unseal.token", &raw.token),
        ("unseal.key", &raw.key),
        ("unseal.endpoint", &raw.endpoint),
        ("unseal.ca_file", &raw.ca_file),
        ("unseal.region", &raw.region),
        ("unseal.mount", &raw.mount),
        ("unseal.namespace", &raw.namespace),
        ("unseal.credentials", &raw.credentials),
        ("unseal.credentials_file", &raw.credentials_file),
        ("unseal.credentials_endpoint", &raw.credentials_endpoint),
        ("unseal.token_file", &raw.token_file),
        ("unseal.auth_path", &raw.auth_path),
        ("unseal.role", &raw.role),
        ("unseal.role_id", &raw.role_id),
        ("unseal.role_arn", &raw.role_arn),
        ("unseal.client_id", &raw.client_id),
        ("unseal.tenant_id", &raw.tenant_id),
    ]
}

fn parse_source(
    raw: &UnsealSection,
    file_key: &'static str,
    data: Option<&Path>,
    needs_files: bool,
    checker: &mut Checker<'_>,
) -> Option<SecretSource> {
    match (&raw.file, &raw.credential, &raw.descriptor) {
        (None, None, None) => Some(SecretSource::Prompt),
        (Some(text), None, None) => {
            let file = checker.parse(file_key, text, path)?;
            if data.is_some_and(|data| file.starts_with(data)) {
                let fix = "use a path outside node.data, so that a copy of the data directory does \
                           not include the key";
                return checker.check(Err(invalid(file_key, file.display(), fix)));
            }
            // `cluster init` creates a key file, but no other secret.
            let must_exist =
                raw.by != "key" || data.is_some_and(|data| data.join(NODE_FILE).exists());
            if needs_files && (must_exist || file.exists()) {
                checker.check(check_readable(file_key, &file));
            }
            Some(SecretSource::File(file))
        }
        (None, Some(name), None) => {
            let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            if name.is_empty() || name.starts_with('.') || !name.chars().all(fits) {
                let fix = "specify the name from LoadCredential= of the systemd unit";
                return checker.check(Err(invalid("unseal.credential", name, fix)));
            }
            Some(SecretSource::Credential(name.clone()))
        }
        (None, None, Some(variable)) => {
            let fits = |c: char| c.is_ascii_alphanumeric() || c == '_';
            if variable.is_empty() || !variable.chars().all(fits) {
                let fix = "specify the name of the environment variable that contains the file descriptor \
                 number";
                return checker.check(Err(invalid("unseal.descriptor", variable, fix)));
            }
            Some(SecretSource::Descriptor(variable.clone()))
        }
        _ => {
            let fix = "set only one of file, credential and descriptor";
            checker.check(Err(invalid("unseal", "several sources", fix)))
        }
    }
}
