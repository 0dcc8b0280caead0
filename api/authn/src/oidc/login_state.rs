//! The secrets of one login with an authorization code: a nonce for the ID token, a PKCE verifier,
//! and a state for the browser.
//!
//! None of them is stored. The nonce contains its expiry time and a tag made with a key of the
//! cluster; verifier and state are derived from the nonce with that key. So every node can check
//! what another one issued, and for which service, and clients cannot make up their own.
//!
//! Vault's clients send back only the state and a nonce of their own. Their state therefore contains the
//! nonce and the redirect URI, with a tag that also covers the client's nonce.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Cipher;
use conclave_domain::types::digest::{hex, unhex};
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;
use zeroize::Zeroizing;

use crate::attempt::Denied;

/// How long a user has to log in at the provider, in seconds.
const LIFE_SECONDS: u32 = 15 * 60;
/// Bytes of each secret, sent as 50 hexadecimal digits, as Conjur's clients expect.
const SECRET_BYTES: usize = 25;
/// Bytes of a nonce before its tag: the expiry time in seconds since 1970, and random bytes.
const SEED_BYTES: usize = 13;
/// Each derived value has its own purpose string.
const NONCE_PURPOSE: &str = "nonce of authn-oidc v1";
const VERIFIER_PURPOSE: &str = "verifier of authn-oidc v1";
const STATE_PURPOSE: &str = "state of authn-oidc v1";
const VAULT_STATE_PURPOSE: &str = "Vault state of authn-oidc v1";

/// The secrets of one login.
pub(super) struct LoginState {
    /// The provider puts it into the ID token.
    pub(super) nonce: Zeroizing<String>,
    /// Only the client has it until it sends the code (RFC 7636).
    pub(super) verifier: Zeroizing<String>,
    /// The browser sends it back.
    pub(super) state: Zeroizing<String>,
}

impl LoginState {
    /// Creates the secrets for a login at a service.
    pub(super) fn new(
        cipher: &Cipher,
        service: &ResourceId,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let mut handle = [0; SEED_BYTES];
        let (ends, rest) = handle.split_at_mut(4);
        ends.copy_from_slice(&seconds(now).saturating_add(LIFE_SECONDS).to_be_bytes());
        fill_random(rest).map_err(|error| ApiError::Internal(error.to_string()))?;
        Ok(Self::derive(cipher, service, handle))
    }

    /// The secrets that belong to a nonce, if this cluster issued it for this service and it has
    /// not expired.
    pub(super) fn from_nonce(
        cipher: &Cipher,
        service: &ResourceId,
        nonce: &str,
        now: Timestamp,
    ) -> Result<Self, Denied> {
        let handle = unhex::<SECRET_BYTES>(nonce).and_then(|bytes| bytes.first_chunk().copied());
        let known =
            handle.map(|handle: [u8; SEED_BYTES]| (handle, Self::derive(cipher, service, handle)));
        let Some((handle, known)) =
            known.filter(|(_, known)| constant_time_eq(&known.nonce, nonce))
        else {
            return Err(Denied::new(
                "CONJ00130E The nonce was not issued by this cluster for this service",
            ));
        };
        let [a, b, c, d, ..] = handle;
        if u32::from_be_bytes([a, b, c, d]) <= seconds(now) {
            return Err(Denied::new(
                "CONJ00130E The nonce has expired: get a new one from the list of providers",
            ));
        }
        Ok(known)
    }

    /// Replaces the state with one from which [`LoginState::from_vault_state`] restores the login.
    pub(super) fn for_vault_client(
        self,
        cipher: &Cipher,
        redirect_uri: &str,
        client_nonce: &str,
    ) -> Self {
        let parts = [self.nonce.as_bytes(), redirect_uri.as_bytes(), client_nonce.as_bytes()];
        let tag = hex(&cipher.hmac_tag(VAULT_STATE_PURPOSE, &parts)[..SECRET_BYTES]);
        let state =
            format!("{}.{}.{tag}", self.nonce.as_str(), URL_SAFE_NO_PAD.encode(redirect_uri));
        Self { state: Zeroizing::new(state), ..self }
    }

    /// The secrets and the redirect URI of a login that a Vault client began with this nonce of its own.
    pub(super) fn from_vault_state(
        cipher: &Cipher,
        service: &ResourceId,
        state: &str,
        client_nonce: &str,
        now: Timestamp,
    ) -> Result<(Self, String), Denied> {
        let mut parts = state.split('.');
        let known = Self::from_nonce(cipher, service, parts.next().unwrap_or_default(), now)?;
        let uri = parts.next().and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
        let uri = uri.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        let known = known.for_vault_client(cipher, &uri, client_nonce);
        if !constant_time_eq(&known.state, state) {
            return Err(Denied::new(
                "CONJ00130E The state or client_nonce parameter does not match the login request",
            ));
        }
        Ok((known, uri))
    }

    fn derive(cipher: &Cipher, service: &ResourceId, seed: [u8; SEED_BYTES]) -> Self {
        let service = service.to_string();
        let hmac_tag = |purpose| cipher.hmac_tag(purpose, &[service.as_bytes(), &seed]);
        let tag = hmac_tag(NONCE_PURPOSE);
        let mut nonce = [0; SECRET_BYTES];
        nonce[..SEED_BYTES].copy_from_slice(&seed);
        nonce[SEED_BYTES..].copy_from_slice(&tag[..SECRET_BYTES - SEED_BYTES]);
        Self {
            nonce: Zeroizing::new(hex(&nonce)),
            verifier: Zeroizing::new(hex(&hmac_tag(VERIFIER_PURPOSE)[..SECRET_BYTES])),
            state: Zeroizing::new(hex(&hmac_tag(STATE_PURPOSE)[..SECRET_BYTES])),
        }
    }
}

/// Compares two texts in constant time.
pub(super) fn constant_time_eq(known: &str, presented: &str) -> bool {
    verify_slices_are_equal(known.as_bytes(), presented.as_bytes()).is_ok()
}

fn seconds(at: Timestamp) -> u32 {
    u32::try_from(at.seconds()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use conclave_storage::seal::{Keyring, RootKey, Secret};

    use super::*;

    #[test]
    fn login_state_derived_from_a_nonce_is_stable() {
        let root = RootKey::from_secret(&Secret::new(vec![7; 32])).unwrap();
        let cipher = Cipher::new(&root, &Keyring::generate().unwrap());
        let service: ResourceId = "demo:webservice:conjur/authn-oidc/idp".parse().unwrap();
        let handle = [0, 0, 3, 132, 1, 2, 3, 4, 5, 6, 7, 8, 9];
        let LoginState { nonce, verifier, state } = LoginState::derive(&cipher, &service, handle);
        assert_eq!(*nonce, "00000384010203040506070809c92f3e87942051a5fd7c28bd");
        assert_eq!(*verifier, "05e82f9568640ac9062f899d7245e09e8e4a122f7b5bbe0404");
        assert_eq!(*state, "2b49638ef908b2fd1d7c6b3f97f1deff0d7a33c0f6e979135d");
        let known = |at| LoginState::from_nonce(&cipher, &service, &nonce, Timestamp(at));
        assert!(known(899_999).is_ok() && known(900_000).is_err());
    }
}
