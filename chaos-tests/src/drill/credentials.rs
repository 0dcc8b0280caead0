//! Credentials for mixed logins: an API key, a JWT, an LDAP password and a client certificate, each
//! in a valid and an invalid form.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use conclave_common::clock::SystemClock;
use conclave_domain::types::time::Clock as _;
use http::Method;
use serde_json::json;

use crate::node_client::{Asked, Identity};
use crate::process::cluster::ACCOUNT;
use crate::process::command::HarnessError;
use crate::process::ldap_server::{USER, USER_PASSWORD};

/// The name of every webservice of a drill.
pub(super) const SERVICE: &str = "drill";
/// The `iss` claim of the tokens.
pub(super) const ISSUER: &str = "https://issuer.drill.test";
/// The policy branch of the hosts, which are named after their login methods.
pub(super) const POLICY_BRANCH: &str = "logins";
/// Lifetime of a token.
const TOKEN_SECONDS: i64 = 60;

/// A login method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LoginMethod {
    /// An API key.
    Key,
    /// A JWT of an external issuer.
    Jwt,
    /// An LDAP password.
    Ldap,
    /// A client certificate.
    Cert,
}

impl LoginMethod {
    /// All methods in the order of their use.
    pub(super) const ALL: [Self; 4] = [Self::Key, Self::Jwt, Self::Ldap, Self::Cert];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Jwt => "jwt",
            Self::Ldap => "ldap",
            Self::Cert => "cert",
        }
    }

    /// The login name of the identity that uses this method.
    pub(super) fn login_name(self) -> String {
        match self {
            Self::Ldap => USER.to_owned(),
            Self::Key | Self::Jwt | Self::Cert => format!("host/{POLICY_BRANCH}/{}", self.name()),
        }
    }
}

/// The credentials in requests. Certificates belong to the TLS connection instead.
pub(super) struct Credentials {
    identity: Identity,
    wrong_identity: Identity,
    issuer: JwtIssuer,
    untrusted_issuer: JwtIssuer,
}

impl Credentials {
    /// With the given API key and new JWT issuers.
    pub(super) fn new(api_key: &str) -> Result<Self, HarnessError> {
        let wrong: String = api_key.chars().rev().collect();
        let login = LoginMethod::Key.login_name();
        Ok(Self {
            identity: Identity::new(ACCOUNT, &login, api_key),
            wrong_identity: Identity::new(ACCOUNT, &login, &wrong),
            issuer: JwtIssuer::new()?,
            untrusted_issuer: JwtIssuer::new()?,
        })
    }

    /// The keys of the trusted issuer, in the format of the variable `public-keys`.
    pub(super) fn public_keys(&self) -> Result<String, HarnessError> {
        self.issuer.public_keys()
    }

    /// The login request, with valid or invalid credentials.
    pub(super) fn login_request(
        &self,
        method: LoginMethod,
        is_good: bool,
    ) -> Result<Asked, HarnessError> {
        let post = |who: &str, body: String| {
            let path = format!("/authn-{}/{SERVICE}/{ACCOUNT}{who}/authenticate", method.name());
            Asked::new(Method::POST, path, Bytes::from(body))
        };
        Ok(match method {
            LoginMethod::Key if is_good => self.identity.login_request(),
            LoginMethod::Key => self.wrong_identity.login_request(),
            LoginMethod::Jwt => {
                let issuer = if is_good { &self.issuer } else { &self.untrusted_issuer };
                post("", format!("jwt={}", issuer.token()?))
            }
            LoginMethod::Ldap => {
                let password = if is_good { USER_PASSWORD } else { "carol-Secret2!" };
                post(&format!("/{USER}"), password.to_owned())
            }
            LoginMethod::Cert => {
                post(&format!("/host%2F{POLICY_BRANCH}%2F{}", method.name()), String::new())
            }
        })
    }
}

/// Signs tokens with RS256.
struct JwtIssuer(RsaKeyPair);

impl JwtIssuer {
    fn new() -> Result<Self, HarnessError> {
        RsaKeyPair::generate(KeySize::Rsa2048).map(Self).map_err(|_unspecified| key_error())
    }

    fn public_keys(&self) -> Result<String, HarnessError> {
        // RSAPublicKey of RFC 8017, appendix A.1.1, for 2048 bits: nine bytes of headers, the modulus, and 65537.
        let der = self.0.public_key().as_ref();
        let (Some(modulus), Some(&[2, 3, 1, 0, 1])) = (der.get(9..265), der.get(265..)) else {
            return Err(key_error());
        };
        let modulus = URL_SAFE_NO_PAD.encode(modulus);
        let key = json!({"kty": "RSA", "use": "sig", "kid": SERVICE, "e": "AQAB", "n": modulus});
        Ok(json!({"type": "jwks", "value": {"keys": [key]}}).to_string())
    }

    /// A token for the host that logs in with JWTs.
    fn token(&self) -> Result<String, HarnessError> {
        let now = SystemClock.now().seconds();
        let header = json!({"alg": "RS256", "typ": "JWT", "kid": SERVICE});
        let claims = json!({
            "iss": ISSUER, "host": LoginMethod::Jwt.name(), "team": SERVICE,
            "iat": now, "exp": now + TOKEN_SECONDS,
        });
        let [header, claims] =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = format!("{header}.{claims}");
        let mut signature = vec![0; self.0.public_modulus_len()];
        self.0
            .sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message.as_bytes(), &mut signature)
            .map_err(|_unspecified| key_error())?;
        Ok(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

fn key_error() -> HarnessError {
    HarnessError::new("cannot create or use the RSA key of a JWT issuer")
}
