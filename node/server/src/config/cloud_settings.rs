//! Reads the settings that lead to a cloud service and its credentials, which `[backup]` and `[unseal]` have in
//! common. Each of them is either used or refused.

use std::path::PathBuf;

use conclave_outbound::client::server_call::parse_server_url;

use super::checker::Checker;
use super::credentials::{AwsSource, AzureSource, GoogleSource};
use super::error::{InvalidValue, invalid};
use super::files::check_certificates;
use super::given::path;

/// All three clouds use this address.
const METADATA: &str = "http://169.254.169.254";
const ECS_AGENT: &str = "http://169.254.170.2";
const EKS_AGENT: &str = "http://169.254.170.23";

/// Methods name a setting without its section.
pub(super) struct CloudSettings<'a, 'c> {
    /// The dotted key of each setting, and its value until that is used.
    unused: Vec<(&'static str, Option<String>)>,
    pub(super) checker: &'a mut Checker<'c>,
}

impl<'a, 'c> CloudSettings<'a, 'c> {
    pub(super) fn new(
        all: &[(&'static str, &Option<String>)],
        checker: &'a mut Checker<'c>,
    ) -> Self {
        Self { unused: all.iter().map(|&(key, value)| (key, value.clone())).collect(), checker }
    }

    pub(super) fn refuse_unused(self, fix: &str) {
        for (key, value) in self.unused.into_iter().filter_map(|(key, one)| Some((key, one?))) {
            // It may be mistaken for the place of a Vault token.
            let shown =
                if key == "unseal.token" { "…".to_owned() } else { without_credentials(&value) };
            self.checker.refuse(invalid(key, shown, fix));
        }
    }

    pub(super) fn aws_source(&mut self, source: &str, region: &str) -> Option<AwsSource> {
        Some(match source {
            "file" => AwsSource::File(self.credentials_file("an AWS shared credentials file")?),
            "instance" => AwsSource::Instance { endpoint: self.source_endpoint(METADATA) },
            "web-identity" => AwsSource::WebIdentity {
                endpoint: self.source_endpoint(&aws_endpoint("sts", region)),
                token_file: self.token_file()?,
                role_arn: self.required("role_arn", "specify the ARN of the role")?,
            },
            "ecs-task" => AwsSource::Task { endpoint: self.source_endpoint(ECS_AGENT) },
            "eks-pod" => AwsSource::Pod {
                endpoint: self.source_endpoint(EKS_AGENT),
                token_file: self.token_file()?,
            },
            _ => {
                let known = r#""file", "instance", "web-identity", "ecs-task" or "eks-pod""#;
                return self.unknown_source(source, known);
            }
        })
    }

    /// `known` lists the sources that the caller accepts.
    pub(super) fn google_identity(&mut self, source: &str, known: &str) -> Option<GoogleSource> {
        match source {
            "instance" => Some(GoogleSource::Instance { endpoint: self.source_endpoint(METADATA) }),
            _ => self.unknown_source(source, known),
        }
    }

    /// As [`Self::google_identity`].
    pub(super) fn azure_identity(&mut self, source: &str, known: &str) -> Option<AzureSource> {
        let client_fix = "specify the client ID of the identity";
        Some(match source {
            "instance" => AzureSource::Instance {
                endpoint: self.source_endpoint(METADATA),
                client_id: self.name("client_id", client_fix),
            },
            "web-identity" => AzureSource::WebIdentity {
                endpoint: self.source_endpoint("https://login.microsoftonline.com"),
                token_file: self.token_file()?,
                client_id: self.required_name("client_id", client_fix)?,
                tenant_id: self.required_name("tenant_id", "specify the tenant's ID")?,
            },
            _ => return self.unknown_source(source, known),
        })
    }

    pub(super) fn unknown_source<T>(&mut self, source: &str, known: &str) -> Option<T> {
        // A user may mistake this setting for the place of the credentials themselves.
        let is_word = source.is_empty() || source.len() < 16 && is_name(source);
        let shown = if is_word { source } else { "…" };
        self.refuse("credentials", shown, &format!("specify {known} for this service"))
    }

    pub(super) fn refuse<T>(&mut self, name: &str, value: &str, fix: &str) -> Option<T> {
        self.checker.check(Err(invalid(self.key(name), value, fix)))
    }

    pub(super) fn value_mut(&mut self, name: &str) -> Option<&mut Option<String>> {
        let key = self.key(name);
        self.unused.iter_mut().find(|(one, _)| *one == key).map(|(_, value)| value)
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.value_mut(name)?.take()
    }

    pub(super) fn required(&mut self, name: &str, fix: &str) -> Option<String> {
        self.take(name).filter(|text| !text.is_empty()).or_else(|| self.refuse(name, "", fix))
    }

    /// A value that becomes part of a URL.
    pub(super) fn name(&mut self, name: &str, fix: &str) -> Option<String> {
        let text = self.take(name)?;
        if is_name(&text) { Some(text) } else { self.refuse(name, &text, fix) }
    }

    pub(super) fn required_name(&mut self, name: &str, fix: &str) -> Option<String> {
        self.value_mut(name)?.get_or_insert_default();
        self.name(name, fix)
    }

    pub(super) fn ca_file(&mut self) -> Option<PathBuf> {
        let (text, is_read) = (self.take("ca_file")?, self.checker.purpose.reads_output_files());
        self.checker.file(self.key("ca_file"), &text, is_read, check_certificates)
    }

    pub(super) fn credentials_file(&mut self, what: &str) -> Option<PathBuf> {
        self.file("credentials_file", &format!("{what}, or set {}", self.key("credentials")))
    }

    pub(super) fn token_file(&mut self) -> Option<PathBuf> {
        self.file("token_file", "the file that contains the token")
    }

    /// Empty if the URL is refused.
    pub(super) fn endpoint(&mut self, name: &str, default: &str) -> String {
        let Some(url) = self.take(name) else { return default.to_owned() };
        self.checker.check(parse_endpoint(self.key(name), &url)).unwrap_or_default()
    }

    pub(super) fn file(&mut self, name: &str, what: &str) -> Option<PathBuf> {
        let text = self.required(name, &format!("specify the path of {what}"))?;
        self.checker.parse(self.key(name), &text, path)
    }

    fn source_endpoint(&mut self, default: &str) -> String {
        self.endpoint("credentials_endpoint", default)
    }

    fn key(&self, name: &str) -> &'static str {
        let mut keys = self.unused.iter().map(|(key, _)| *key);
        keys.find(|key| key.split_once('.').is_some_and(|(_, own)| own == name)).unwrap_or_default()
    }
}

pub(super) fn aws_endpoint(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}")
}

fn parse_endpoint(key: &'static str, url: &str) -> Result<String, InvalidValue> {
    let origin = url.trim_end_matches('/');
    let is_origin = origin.parse::<http::Uri>().is_ok_and(|uri| {
        let host = uri.host().unwrap_or_default();
        let port = uri.port().map_or_default(|port| format!(":{port}"));
        origin == format!("{}://{host}{port}", uri.scheme_str().unwrap_or_default())
    });
    if is_origin && parse_server_url(origin).is_ok() {
        return Ok(origin.to_owned());
    }
    let fix = "specify an https:// URL without a path or credentials, such as \
               \"https://service.example.com:9000\"";
    Err(invalid(key, without_credentials(url), fix))
}

pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Other tools accept an access key or a signature in the URL, and an error must not print it.
pub(super) fn without_credentials(url: &str) -> String {
    let url = url.rsplit_once('@').map_or_else(|| url.to_owned(), |(_, rest)| format!("…@{rest}"));
    url.split_once('?').map_or_else(|| url.clone(), |(start, _)| format!("{start}?…"))
}
