//! Sessions of the web console. A cookie says who has logged in, and has a tag by a key that all nodes
//! have: so each node accepts it, followers also without a leader. Scripts cannot read it, and it gives
//! no access to the API itself.

use conclave_domain::model::pki::acme::records::SpentId;
use conclave_domain::model::records::Credential;
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::{AccountName, RoleId};
use conclave_domain::types::time::Timestamp;
use http::HeaderMap;
use http::header::{COOKIE, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::ways::webservice;
use crate::credentials::access_token::VerifiedToken;
use crate::credentials::login_source::LoginSource;
use crate::credentials::random::fill_random;
pub use crate::credentials::signed::signed;
use crate::credentials::signed::{credentials_digest, scoped, verified};
use crate::error::ApiError;
use crate::ports::Cipher;

/// A header that only the console's own pages send, since other sites may not.
pub(crate) const PAGE_HEADER: HeaderName = HeaderName::from_static("x-conclave-console");
/// Its value when nobody has done anything: the request does not prolong the session.
const REFRESH: &str = "refresh";
/// Where the request comes from, says the browser.
const SITE_HEADER: &str = "sec-fetch-site";
/// A session ends after so many seconds without use, and after so many in all.
const IDLE_SECONDS: i64 = 15 * 60;
const LIFE_SECONDS: i64 = 8 * 3600;
/// Seconds for which a log-in or a check of it counts, like a token.
pub(super) const CHECK_SECONDS: i64 = 8 * 60;
/// Seconds of use after which the cookie is written anew.
const RENEWAL_SECONDS: i64 = 60;

/// What the cookie says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// An id of its own, in hexadecimal, so that it can be ended alone.
    pub id: String,
    /// The ID of the role that has logged in.
    pub role: String,
    /// Groups that an identity provider has asserted.
    pub(crate) groups: Vec<String>,
    /// `password`, or the authenticator service, such as `authn-ldap/corp`.
    pub way: String,
    /// A digest of the role's credentials: another key or password ends the session.
    credentials: String,
    incarnation: Option<Timestamp>,
    /// See [`State::login_epoch`]. It is 0 for a password, and in the cookies of earlier releases.
    #[serde(default)]
    epoch: i64,
    /// Whether the user has presented a second factor.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_second_factor: bool,
    began: i64,
    used: i64,
}

/// Whether a request comes from a page of the console.
pub fn is_from_page(headers: &HeaderMap) -> bool {
    // Older browsers do not say where a request comes from.
    let is_same = |value: &HeaderValue| value.as_bytes() == b"same-origin";
    headers.contains_key(PAGE_HEADER) && headers.get(SITE_HEADER).is_none_or(is_same)
}

/// The names of cookies differ between clusters, which may share a host.
fn cookie_name(cipher: &Cipher, what: &str) -> String {
    let tag = cipher.hmac_tag("console cookie", &[scoped(what).as_bytes()]);
    format!("__Host-conclave-{}", hex(&tag[..4]))
}

/// The header that sets a cookie for so many seconds; 0 removes it.
pub fn set_cookie(cipher: &Cipher, what: &str, value: &str, seconds: i64) -> Option<HeaderValue> {
    let name = cookie_name(cipher, what);
    let text =
        format!("{name}={value}; Path=/; Max-Age={seconds}; Secure; HttpOnly; SameSite=Strict");
    HeaderValue::try_from(text).ok()
}

/// Reads a cookie that the cluster has written.
pub fn read_cookie(cipher: &Cipher, what: &str, headers: &HeaderMap) -> Option<Value> {
    let name = cookie_name(cipher, what);
    let texts = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = texts.flat_map(|text| text.split(';')).filter_map(|one| one.split_once('='));
    let (_, value) = pairs.find(|(known, _)| known.trim() == name)?;
    verified(cipher, what, value.trim())
}

impl Session {
    /// The name of its cookie's purpose.
    pub const COOKIE: &str = "session";

    /// A session that begins now. The role has just logged in.
    pub fn begin(
        cipher: &Cipher,
        state: &State,
        role: &RoleId,
        groups: &[RoleId],
        way: String,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let credential = state.credential(role).ok_or(ApiError::UNAUTHENTICATED)?;
        let epoch = webservice(role.account(), &way).map_or(0, |id| state.login_epoch(role, &id));
        let mut id = [0; 16];
        fill_random(&mut id)?;
        Ok(Self {
            id: hex(&id),
            role: role.to_string(),
            groups: groups.iter().map(ToString::to_string).collect(),
            way,
            credentials: credentials_digest(cipher, credential),
            incarnation: state.incarnation(role),
            epoch,
            has_second_factor: false,
            began: now.seconds(),
            used: now.seconds(),
        })
    }

    /// The session of a request, if it has not ended.
    pub fn read(cipher: &Cipher, headers: &HeaderMap, now: Timestamp) -> Option<Self> {
        let value = read_cookie(cipher, Self::COOKIE, headers)?;
        let session: Self = serde_json::from_value(value).ok()?;
        (session.seconds_left(now) > 0).then_some(session)
    }

    /// Seconds until it ends if nobody uses it.
    pub fn seconds_left(&self, now: Timestamp) -> i64 {
        (self.used + IDLE_SECONDS).min(self.began + LIFE_SECONDS) - now.seconds()
    }

    /// Whether a clock that was ahead has dated it, so that it would last too long.
    pub fn is_postdated(&self, now: Timestamp) -> bool {
        Timestamp(self.began * 1000).is_postdated(now)
    }

    /// The same session, except that it does not end for lack of use.
    #[must_use]
    pub fn without_idle_limit(self) -> Self {
        Self { used: self.began + LIFE_SECONDS, ..self }
    }

    /// Whether a token from its log-in would still be valid.
    pub fn is_new(&self, now: Timestamp) -> bool {
        now.seconds() < self.began + CHECK_SECONDS
    }

    /// When it ends at the latest.
    pub fn end(&self) -> Timestamp {
        Timestamp((self.began + LIFE_SECONDS) * 1000)
    }

    /// The id by which the log refuses it after a log-out.
    pub fn spent_id(&self, account: &AccountName) -> Option<SpentId> {
        let bytes = (0..16).map(|at| u8::from_str_radix(self.id.get(2 * at..2 * at + 2)?, 16).ok());
        let bytes: Vec<u8> = bytes.collect::<Option<_>>()?;
        Some(SpentId { account: account.clone(), value: bytes.try_into().ok()? })
    }

    /// Whether the role had this API key and password when the session began.
    pub fn is_based_on(&self, cipher: &Cipher, credential: &Credential) -> bool {
        credentials_digest(cipher, credential) == self.credentials
    }

    /// The caller that the session stands for.
    pub fn caller(&self, state: &State, role: &RoleId) -> Option<VerifiedToken> {
        let source = webservice(role.account(), &self.way).and_then(|webservice| {
            let created_at = state.resource(&webservice)?.created_at;
            Some(LoginSource::Authenticator { webservice, created_at, epoch: self.epoch })
        });
        Some(VerifiedToken {
            incarnation: self.incarnation,
            has_second_factor: self.has_second_factor,
            source,
            issued_at: self.began,
            expires_at: self.end().seconds(),
            groups: self.groups.iter().filter_map(|group| group.parse().ok()).collect(),
            revocation_id: Some(self.spent_id(role.account())?),
            ..VerifiedToken::of_role(state, role)?
        })
    }

    /// The cookie to send back: a new one after a while of use.
    pub fn renewed(
        &self,
        cipher: &Cipher,
        headers: &HeaderMap,
        now: Timestamp,
    ) -> Option<HeaderValue> {
        let is_refresh = headers.get(PAGE_HEADER).is_some_and(|value| value == REFRESH);
        if is_refresh || now.seconds() < self.used + RENEWAL_SECONDS {
            return None;
        }
        Self { used: now.seconds(), ..self.clone() }.cookie(cipher, now)
    }

    /// The header that gives a browser this session.
    pub fn cookie(&self, cipher: &Cipher, now: Timestamp) -> Option<HeaderValue> {
        set_cookie(
            cipher,
            Self::COOKIE,
            &signed(cipher, Self::COOKIE, self),
            self.seconds_left(now),
        )
    }
}
