//! Credentials as requests present them, and the conditions under which a verified one stays valid.

use std::net::IpAddr;
use std::sync::Arc;

use conclave_domain::model::derived::{Kind, Source};
use conclave_domain::model::edge::EdgePhase;
use conclave_domain::model::pki::acme::records::AcmeId;
use conclave_domain::model::records::{self, Digest};
use conclave_domain::model::secret_id::SecretIdKey;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceKind, RoleId};
use zeroize::Zeroizing;

use crate::acme::jws::Jws;
use crate::acme::problem::unauthorized;
use crate::console::session::Session;
use crate::credentials::access_token::{TokenError, VerifiedToken};
use crate::credentials::address_rules::{ORIGIN_NOT_ALLOWED, is_address_allowed};
use crate::credentials::invitation::Invitation;
use crate::error::ApiError;
use crate::wire::base64;

/// Starts a token that holds `LOGIN:API-KEY` in URL-safe base64, for clients that cannot log in.
const KEY_PREFIX: &str = "key.";

/// A credential that has not been verified.
pub enum Credential {
    /// A signed token, as the value of an `Authorization` header.
    Token {
        /// The value of the header.
        header: Zeroizing<Vec<u8>>,
        /// Whether tokens from logins through Vault's API are accepted too.
        accepts_audience: bool,
        /// The only account that the caller may be of.
        account: Option<AccountName>,
    },
    /// An API key.
    ApiKey {
        /// The account of the role.
        account: AccountName,
        /// The login of the role.
        login: String,
        /// The key.
        key: Zeroizing<Vec<u8>>,
    },
    /// A password, or an API key in its place.
    Password {
        /// The account of the role.
        account: AccountName,
        /// The login of the role.
        login: String,
        /// The password.
        password: Zeroizing<Vec<u8>>,
    },
    /// The registered secret ID that the role ID and the secret ID of an AppRole login have matched.
    SecretId {
        /// The registration.
        key: SecretIdKey,
        /// The authentication path of the request, without `auth/`.
        path: String,
    },
    /// A session of the web console, from a cookie that the cluster has signed.
    Session(Session),
    /// The session of a session key that the cluster has signed.
    SessionKey(Session),
    /// The login of a ticket that the cluster has signed. It only presents or enrolls a second factor.
    Ticket(Session),
    /// An invitation that the cluster has signed. It only sets a user's first password.
    Invitation(Invitation),
    /// A request that claims to be signed by an ACME account.
    AcmeAccount {
        /// The account.
        id: AcmeId,
        /// The signed request.
        request: Arc<Jws>,
    },
    /// The key of an edge.
    Edge {
        /// Its host.
        host: RoleId,
        /// The key.
        key: Zeroizing<Vec<u8>>,
        /// Whether it must be the token of an unused seed instead.
        is_seed: bool,
    },
    /// A role whose identity an authenticator has established.
    Proven {
        /// The role.
        role: RoleId,
        /// Whether its API key may have been the proof.
        may_be_api_key: bool,
    },
}

impl Credential {
    /// An access token in an `Authorization` header.
    pub fn access_token(header: &[u8]) -> Self {
        let header = Zeroizing::new(header.to_vec());
        Self::Token { header, accepts_audience: false, account: None }
    }

    /// The opaque token of a Consul or Vault client: an access token in either form, or an API key of a
    /// role of the account. With `is_confined`, access tokens must be of that account too.
    pub fn client_token(token: &str, account: &AccountName, is_confined: bool) -> Self {
        if let Some(encoded) = token.strip_prefix(KEY_PREFIX) {
            let decoded = Zeroizing::new(base64::decode_url(encoded).unwrap_or_default());
            let mut parts = decoded.splitn(2, |byte| *byte == b':');
            // A token that cannot be decoded names no role, and is refused like a wrong key.
            let named = parts.next().zip(parts.next());
            let (login, key) = named.unwrap_or_default();
            let login = String::from_utf8_lossy(login).into_owned();
            return Self::ApiKey { account: account.clone(), login, key: key.to_vec().into() };
        }
        let is_compact = token.contains('.');
        let (start, end) = if is_compact { ("Bearer ", "") } else { ("Token token=\"", "\"") };
        let header = Zeroizing::new([start, token, end].concat().into_bytes());
        Self::Token {
            header,
            accepts_audience: true,
            account: is_confined.then(|| account.clone()),
        }
    }

    /// Whether it can only be a plain access token, which stays valid until it expires.
    pub fn is_access_token(&self) -> bool {
        matches!(self, Self::Token { accepts_audience: false, .. })
    }

    /// The name under which failures are counted, if the credential can be guessed.
    pub fn failure_key(&self) -> Option<String> {
        let Self::ApiKey { account, login, .. } = self else { return None };
        Some(format!("{account}:{login}"))
    }
}

/// What a credential depends on besides its role.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Basis {
    /// Nothing.
    #[default]
    None,
    /// The role's API key.
    ApiKey(Digest),
    /// The role's API key and its password hash.
    KeyAndPassword(Digest, Option<String>),
    /// An ACME account.
    AcmeAccount(AcmeId),
    /// The key of an edge.
    Edge(Digest),
}

impl Basis {
    /// What a derived credential depends on, if its role has this API key and password.
    pub fn of(kind: Kind, stored: &records::Credential) -> Self {
        if kind.ends_with(Source::Password) {
            Self::KeyAndPassword(stored.api_key_digest, stored.password_hash.clone())
        } else if kind.ends_with(Source::ApiKey) {
            Self::ApiKey(stored.api_key_digest)
        } else {
            Self::None
        }
    }
}

/// The conditions under which a verified credential is valid in a view.
#[derive(Debug, Clone, Default)]
pub struct Conditions {
    /// What the credential depends on to stay valid.
    pub basis: Basis,
    /// The client's address, if the role's `restricted_to` applies to this credential.
    pub address: Option<IpAddr>,
}

/// The audit reason for a credential that is older than the role's API key or password.
pub const REPLACED: &str = "the role's API key or password has changed since the login";
/// The audit reason for a credential that was obtained without the second factor that its user needs.
pub const NO_SECOND_FACTOR: &str =
    "the user needs a second factor, which this credential does not prove";

/// The audit reason for any credential of a disabled role.
pub fn disabled_reason(role: &RoleId) -> &'static str {
    if role.kind() == ResourceKind::Host { "the host is disabled" } else { "the user is disabled" }
}

impl Conditions {
    /// Checks a caller against a state. The error is Conjur's response and the reason for the audit record.
    pub fn check(
        &self,
        state: &State,
        caller: &VerifiedToken,
    ) -> Result<(), (ApiError, &'static str)> {
        self.check_first_factor(state, caller)?;
        if caller.lacks_second_factor(state) {
            Err((self.refusal(), NO_SECOND_FACTOR))
        } else {
            Ok(())
        }
    }

    /// The response if they are not met.
    pub fn refusal(&self) -> ApiError {
        if self.address.is_none() { TokenError::Invalid.into() } else { ApiError::UNAUTHENTICATED }
    }

    /// As [`Self::check`], without the need for a second factor.
    pub fn check_first_factor(
        &self,
        state: &State,
        caller: &VerifiedToken,
    ) -> Result<(), (ApiError, &'static str)> {
        let is_token = self.address.is_none();
        let refused = |reason| Err((self.refusal(), reason));
        if !caller.is_signing_key_active(state) {
            return refused("the account's signing key has changed");
        }
        if state.role(&caller.role).is_none() {
            // In Conjur, the token of a deleted role is valid but has no privileges.
            let response = if is_token { ApiError::FORBIDDEN } else { ApiError::UNAUTHENTICATED };
            return Err((response, "the role does not exist"));
        }
        let stored = state.credential(&caller.role);
        if stored.is_some_and(records::Credential::is_disabled) {
            return refused(disabled_reason(&caller.role));
        }
        if caller.is_of_earlier_incarnation(state) {
            return refused(
                "the role has been deleted or disabled, or its second factors have changed, since the login",
            );
        }
        let acme = state.service_cas().acme();
        if caller.revocation_ids().any(|id| acme.is_spent(id)) {
            return refused("the credential has been revoked");
        }
        if caller.is_of_revoked_secret_id(state) {
            return refused("the secret ID of the login has been revoked");
        }
        if caller.source.as_ref().is_some_and(|source| source.is_revoked(state, &caller.role)) {
            return refused("the login through the authenticator has been revoked");
        }
        let is_current = match &self.basis {
            Basis::None => true,
            Basis::ApiKey(key) => stored.is_some_and(|stored| stored.api_key_digest == *key),
            Basis::KeyAndPassword(key, password) => stored.is_some_and(|stored| {
                stored.api_key_digest == *key && stored.password_hash == *password
            }),
            Basis::Edge(key) => state.edge(&caller.role).is_some_and(|edge| {
                edge.key == *key && !matches!(edge.phase, EdgePhase::Revoked(_))
            }),
            Basis::AcmeAccount(id) => {
                if acme.account(id).is_none_or(|account| account.is_deactivated) {
                    let reason = "the account is deactivated";
                    return Err((unauthorized(reason), reason));
                }
                true
            }
        };
        if !is_current {
            return refused(REPLACED);
        }
        let is_blocked = stored.is_some_and(|stored| {
            self.address.is_some_and(|from| !is_address_allowed(stored, from))
        });
        if is_blocked { refused(ORIGIN_NOT_ALLOWED) } else { Ok(()) }
    }
}
