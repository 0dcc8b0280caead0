//! The section `[unseal]` of the configuration: how the node gets its master key.

use std::fmt;
use std::path::{Path, PathBuf};

use super::checker::Checker;
use super::declaration::section;
use super::error::invalid;
use super::files::{LoadPurpose, check_readable};
use super::given::{path, string, string_if_set};
use super::node::NodeConfig;

section! {
    /// Use this section instead of `node.master_key_file` to obtain the master key from another source. Set at most one
    /// of `file`, `credential` and `descriptor`. With a passphrase you can omit all three, in which case an operator
    /// must run `conclave unseal` after every start. To apply a new method to an existing node, run
    /// `conclave keys rewrap`.
    UnsealSection = "unseal", Optional {
        /// The unseal method: `"key"` for a key of 64 hexadecimal digits, `"passphrase"` for a passphrase,
        /// `"pkcs11"` for a hardware security module (HSM), or `"shares"` for recovery shares alone.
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

        /// The label of the AES key in the PKCS #11 token. The key is generated if it does not exist. The default label
        /// is `"conclave"`.
        key: Option<String> = "key".example(KEY_LABEL), string_if_set;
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
            Self::Shares => "shares",
        }
    }

    /// Where its secret comes from, if it has one.
    pub const fn source(&self) -> Option<&SecretSource> {
        match self {
            Self::Key(source) | Self::Passphrase(source) => Some(source),
            Self::Pkcs11(config) => Some(&config.pin),
            Self::Shares => None,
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
    let hsm =
        [("unseal.module", &raw.module), ("unseal.token", &raw.token), ("unseal.key", &raw.key)];
    for (key, value) in hsm {
        if let Some(value) = value
            && raw.by != "pkcs11"
        {
            checker.refuse(invalid(key, value, "remove it, or set unseal.by = \"pkcs11\""));
        }
    }
    if raw.by == "shares" {
        let sources = [
            ("unseal.file", &raw.file),
            ("unseal.credential", &raw.credential),
            ("unseal.descriptor", &raw.descriptor),
        ];
        for (key, value) in sources.into_iter().filter_map(|(key, one)| Some((key, one.as_ref()?)))
        {
            checker.refuse(invalid(key, value, "remove it, because people enter the shares"));
        }
        return Some(UnsealConfig::Shares);
    }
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
        other => {
            let fix = "specify \"key\", \"passphrase\", \"pkcs11\" or \"shares\"";
            checker.check(Err(invalid("unseal.by", other, fix)))
        }
    }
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
