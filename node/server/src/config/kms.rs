//! The settings in `[unseal]` that lead to a key in a key management service (KMS).

use std::fmt;
use std::path::PathBuf;

use super::cloud_settings::{CloudSettings, aws_endpoint, is_name};
use super::credentials::{AwsSource, AzureSource, GoogleSource};

const TRANSIT: &str = "transit";
const AWS: &str = "awskms";
const AZURE: &str = "azurekeyvault";
const GOOGLE: &str = "gcpckms";
/// The values of `unseal.by` that select a KMS.
pub(super) const KMS_METHODS: [&str; 4] = [TRANSIT, AWS, AZURE, GOOGLE];

/// A key in a KMS, and how to reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmsConfig {
    /// The service that has it.
    pub service: KmsService,
    /// Its name, in the form of the service.
    pub key: String,
    /// The URL of the service, without a path.
    pub endpoint: String,
    /// The CA certificates that verify the endpoint.
    pub ca_file: Option<PathBuf>,
}

/// A key management service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KmsService {
    /// The transit secrets engine of Vault or OpenBao.
    Transit(TransitConfig),
    /// AWS KMS.
    Aws {
        /// The region in signatures.
        region: String,
        /// The source of credentials.
        credentials: AwsSource,
    },
    /// Azure Key Vault.
    Azure(AzureSource),
    /// Google Cloud KMS.
    Google(GoogleSource),
}

/// The place of a transit engine, and the login to its server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransitConfig {
    /// The path of the engine.
    pub mount: String,
    /// The namespace of the engine and of the login.
    pub namespace: Option<String>,
    /// How the node gets a token.
    pub login: TransitLogin,
}

/// How a node gets a token from Vault or OpenBao. `path` is that of the authentication method.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the settings of the same names")]
pub enum TransitLogin {
    Token(PathBuf),
    AppRole { path: String, role_id: String, secret_id_file: PathBuf },
    Jwt { path: String, role: String, token_file: PathBuf },
}

impl KmsConfig {
    /// The value of `unseal.by`.
    pub const fn method(&self) -> &'static str {
        match self.service {
            KmsService::Transit(_) => TRANSIT,
            KmsService::Aws { .. } => AWS,
            KmsService::Azure(_) => AZURE,
            KmsService::Google(_) => GOOGLE,
        }
    }
}

impl fmt::Display for KmsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: key {} at {}", self.method(), self.key, self.endpoint)
    }
}

/// `method` is one of [`KMS_METHODS`].
pub(super) fn read_kms(mut settings: CloudSettings<'_, '_>, method: &str) -> Option<KmsConfig> {
    // The identity of the machine is never a default, because it could be used by mistake.
    let default = match method {
        TRANSIT => "token",
        AWS => "file",
        _ => "",
    };
    let source = settings.take("credentials").unwrap_or_else(|| default.to_owned());
    let ca_file = settings.ca_file();
    let (service, key, endpoint) = match method {
        TRANSIT => transit(&mut settings, &source),
        AWS => aws(&mut settings, &source),
        AZURE => azure(&mut settings, &source),
        _ => google(&mut settings, &source),
    };
    let config = KmsConfig { service: service?, key: key?, endpoint: endpoint?, ca_file };
    settings.refuse_unused(&format!(
        "remove this setting, which does not apply to unseal.by = {method:?} with \
         unseal.credentials = {source:?}"
    ));
    Some(config)
}

/// The service, the key and the endpoint. Each is read even if another is wrong, so that all errors are reported.
type Parts = (Option<KmsService>, Option<String>, Option<String>);

fn transit(settings: &mut CloudSettings<'_, '_>, source: &str) -> Parts {
    let endpoint = required_endpoint(settings, "https://vault.example.com:8200");
    let key = settings.required_name("key", "specify the name of a transit key");
    let mount = path(settings, "mount").unwrap_or_else(|| TRANSIT.to_owned());
    let namespace = path(settings, "namespace");
    let login = transit_login(settings, source);
    (
        login.map(|login| KmsService::Transit(TransitConfig { mount, namespace, login })),
        key,
        endpoint,
    )
}

fn transit_login(settings: &mut CloudSettings<'_, '_>, source: &str) -> Option<TransitLogin> {
    let mut auth_path = || path(settings, "auth_path").unwrap_or_else(|| source.to_owned());
    Some(match source {
        "token" => TransitLogin::Token(settings.token_file()?),
        "approle" => TransitLogin::AppRole {
            path: auth_path(),
            role_id: settings.required("role_id", "specify the role ID of the AppRole")?,
            secret_id_file: settings
                .file("credentials_file", "the file that contains the secret ID")?,
        },
        "jwt" => TransitLogin::Jwt {
            path: auth_path(),
            role: settings.required("role", "specify the name of the role to log in with")?,
            token_file: settings.token_file()?,
        },
        _ => return settings.unknown_source(source, r#""token", "approle" or "jwt""#),
    })
}

fn aws(settings: &mut CloudSettings<'_, '_>, source: &str) -> Parts {
    let key = settings.required("key", "specify the ID, ARN or alias of a symmetric KMS key");
    let of_arn = key.as_deref().and_then(|key| key.strip_prefix("arn:")?.split(':').nth(2));
    if let Some((region, of_arn)) = settings.value_mut("region").zip(of_arn) {
        region.get_or_insert_with(|| of_arn.to_owned());
    }
    let region =
        settings.required_name("region", "specify the key's region, such as \"eu-west-1\"");
    let name = region.as_deref().unwrap_or_default();
    let endpoint = settings.endpoint("endpoint", &aws_endpoint("kms", name));
    let service = settings.aws_source(source, name).zip(region);
    (
        service.map(|(credentials, region)| KmsService::Aws { region, credentials }),
        key,
        Some(endpoint),
    )
}

fn azure(settings: &mut CloudSettings<'_, '_>, source: &str) -> Parts {
    let endpoint = required_endpoint(settings, "https://example.vault.azure.net");
    let key = settings.required_name("key", "specify the name of an RSA key, without a version");
    let credentials = settings.azure_identity(source, r#""instance" or "web-identity""#);
    (credentials.map(KmsService::Azure), key, endpoint)
}

fn google(settings: &mut CloudSettings<'_, '_>, source: &str) -> Parts {
    const FIX: &str = "specify the key's name without a version: \
                       \"projects/PROJECT/locations/LOCATION/keyRings/RING/cryptoKeys/KEY\"";
    let endpoint = settings.endpoint("endpoint", "https://cloudkms.googleapis.com");
    let key = settings.required("key", FIX).and_then(|key| {
        let segments: Vec<&str> = key.split('/').collect();
        let is_key =
            matches!(segments[..], ["projects", _, "locations", _, "keyRings", _, "cryptoKeys", _]);
        // The ID of a project can start with a domain and a colon.
        if is_key && is_path(&key.replace(':', "-")) {
            Some(key)
        } else {
            settings.refuse("key", &key, FIX)
        }
    });
    (settings.google_identity(source, r#""instance""#).map(KmsService::Google), key, Some(endpoint))
}

fn required_endpoint(settings: &mut CloudSettings<'_, '_>, example: &str) -> Option<String> {
    if settings.value_mut("endpoint").is_some_and(|url| url.is_none()) {
        return settings.refuse(
            "endpoint",
            "",
            &format!("specify the service's URL, such as {example:?}"),
        );
    }
    Some(settings.endpoint("endpoint", ""))
}

/// A path in Vault, without the slashes that its command line prints around it.
fn path(settings: &mut CloudSettings<'_, '_>, name: &str) -> Option<String> {
    let text = settings.take(name)?;
    let path = text.trim_matches('/');
    let fix = "specify a path of letters, digits, hyphens, periods and underscores";
    if is_path(path) { Some(path.to_owned()) } else { settings.refuse(name, &text, fix) }
}

fn is_path(text: &str) -> bool {
    text.split('/').all(|segment| is_name(segment) && !matches!(segment, "." | ".."))
}
