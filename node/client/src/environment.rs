//! The environment variables of the client commands.

use std::path::PathBuf;

use conclave_common::environment::{path_var, text_var};
use zeroize::Zeroizing;

/// The variables that contain or locate the client's credentials.
pub(crate) const CREDENTIAL_VARIABLES: [&str; 7] = [
    "CONJUR_AUTHN_LOGIN",
    "CONJUR_AUTHN_API_KEY",
    "CONJUR_AUTHN_TOKEN",
    "CONJUR_AUTHN_TOKEN_FILE",
    "CONJUR_AUTHN_JWT_TOKEN",
    "CONJUR_NETRC_PATH",
    "JWT_TOKEN_PATH",
];

/// The stream to systemd's journal as `device:inode`, if the output of this process goes there.
pub fn journal_stream() -> Option<String> {
    text_var("JOURNAL_STREAM")
}

/// The environment variables of the client commands. They override the settings in files.
#[derive(Default)]
pub struct ClientEnvironment {
    /// `HOME`.
    pub home: Option<PathBuf>,
    /// `CONJURRC`: the file to use instead of `~/.conjurrc`.
    pub conjurrc: Option<PathBuf>,
    /// `CONJUR_NETRC_PATH`: the file to use instead of `~/.netrc`.
    pub netrc: Option<PathBuf>,
    /// `CONJUR_APPLIANCE_URL`.
    pub appliance_url: Option<String>,
    /// `CONJUR_ACCOUNT`.
    pub account: Option<String>,
    /// `CONJUR_CERT_FILE`.
    pub cert_file: Option<PathBuf>,
    /// `CONJUR_SSL_CERTIFICATE`: the contents of such a file.
    pub certificate: Option<String>,
    /// `CONJUR_AUTHN_LOGIN`.
    pub login: Option<String>,
    /// `CONJUR_AUTHN_API_KEY`.
    pub api_key: Option<Zeroizing<String>>,
    /// `CONJUR_AUTHN_TOKEN_FILE`: file with an access token that another program renews.
    pub token_file: Option<PathBuf>,
    /// `CONJUR_AUTHN_TOKEN`: an access token.
    pub token: Option<Zeroizing<String>>,
    /// `CONJUR_AUTHN_TYPE`; `jwt` if `CONJUR_AUTHN_JWT_SERVICE_ID` is set.
    pub authn_type: Option<String>,
    /// `CONJUR_SERVICE_ID`, or `CONJUR_AUTHN_JWT_SERVICE_ID`.
    pub service_id: Option<String>,
    /// `JWT_TOKEN_PATH`: file with a token for `authn-jwt`.
    pub jwt_file: Option<PathBuf>,
    /// `CONJUR_AUTHN_JWT_TOKEN`: a token for `authn-jwt`.
    pub jwt: Option<Zeroizing<String>>,
    /// `CONJUR_AUTHN_JWT_HOST_ID`: the host of the token, if the token does not contain it.
    pub jwt_host: Option<String>,
    /// `CONJUR_CREDENTIAL_STORAGE`: `file`, `keyring` or `none`.
    pub credential_storage: Option<String>,
}

impl ClientEnvironment {
    /// Reads the variables.
    pub fn read() -> Self {
        let jwt_service = text_var("CONJUR_AUTHN_JWT_SERVICE_ID");
        Self {
            home: path_var("HOME"),
            conjurrc: path_var("CONJURRC"),
            netrc: path_var("CONJUR_NETRC_PATH"),
            appliance_url: text_var("CONJUR_APPLIANCE_URL"),
            account: text_var("CONJUR_ACCOUNT"),
            cert_file: path_var("CONJUR_CERT_FILE"),
            certificate: text_var("CONJUR_SSL_CERTIFICATE"),
            login: text_var("CONJUR_AUTHN_LOGIN"),
            api_key: text_var("CONJUR_AUTHN_API_KEY").map(Zeroizing::new),
            token_file: path_var("CONJUR_AUTHN_TOKEN_FILE"),
            token: text_var("CONJUR_AUTHN_TOKEN").map(Zeroizing::new),
            authn_type: match jwt_service {
                Some(_) => Some("jwt".to_owned()),
                None => text_var("CONJUR_AUTHN_TYPE"),
            },
            service_id: jwt_service.or_else(|| text_var("CONJUR_SERVICE_ID")),
            jwt_file: path_var("JWT_TOKEN_PATH"),
            jwt: text_var("CONJUR_AUTHN_JWT_TOKEN").map(Zeroizing::new),
            jwt_host: text_var("CONJUR_AUTHN_JWT_HOST_ID"),
            credential_storage: text_var("CONJUR_CREDENTIAL_STORAGE"),
        }
    }

    /// The variables that are set and take precedence over a saved login.
    pub(crate) fn login_overrides(&self, uses_jwt: bool) -> Vec<&'static str> {
        let variables = [
            ("CONJUR_AUTHN_LOGIN", self.login.is_some()),
            ("CONJUR_AUTHN_API_KEY", self.api_key.is_some()),
            ("CONJUR_AUTHN_TOKEN_FILE", self.token_file.is_some()),
            ("CONJUR_AUTHN_TOKEN", self.token.is_some()),
            ("CONJUR_AUTHN_JWT_TOKEN", uses_jwt && self.jwt.is_some()),
            ("JWT_TOKEN_PATH", uses_jwt && self.jwt_file.is_some()),
        ];
        variables.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
    }
}

/// The environment variables of Consul's command, for `connect ca`.
pub struct ConsulEnvironment {
    /// `CONSUL_HTTP_ADDR`.
    pub address: Option<String>,
    /// `CONSUL_HTTP_TOKEN`.
    pub token: Option<String>,
    /// `CONSUL_HTTP_TOKEN_FILE`.
    pub token_file: Option<PathBuf>,
    /// `CONSUL_CACERT`.
    pub ca_file: Option<PathBuf>,
}

impl ConsulEnvironment {
    /// Reads the variables.
    pub fn read() -> Self {
        Self {
            address: text_var("CONSUL_HTTP_ADDR"),
            token: text_var("CONSUL_HTTP_TOKEN"),
            token_file: path_var("CONSUL_HTTP_TOKEN_FILE"),
            ca_file: path_var("CONSUL_CACERT"),
        }
    }
}
