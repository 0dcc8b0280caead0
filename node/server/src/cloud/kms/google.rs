//! Google Cloud Key Management Service.

use std::collections::BTreeMap;
use std::io;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_operations::PrivateText;
use conclave_storage::seal::Secret;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::request::{as_path, decode, encode, post, send, set_bearer};
use super::service::{Kms, Wrapped};
use crate::cloud::credentials;
use crate::cloud::error::describe;
use crate::cloud::transport::Transport;
use crate::config::GoogleSource;

const AUTHENTICATED_DATA: &str = "conclave master key";

pub(super) struct Google<'a> {
    pub(super) server: Transport,
    pub(super) credentials: &'a GoogleSource,
}

#[derive(Deserialize)]
struct Encrypted {
    /// That of the key's version.
    name: String,
    ciphertext: String,
}

#[derive(Deserialize)]
struct Decrypted {
    plaintext: PrivateText,
}

#[async_trait(?Send)]
impl Kms for Google<'_> {
    async fn wrap(&self, name: &str, plain: &Secret) -> io::Result<Wrapped> {
        let plain = encode(&STANDARD, plain);
        let Encrypted { name, ciphertext } =
            self.call(name, "encrypt", ("plaintext", plain.expose())).await?;
        Ok(Wrapped { key: name, ciphertext })
    }

    async fn unwrap(&self, wrapped: &Wrapped) -> io::Result<Secret> {
        // The service finds the version in the ciphertext.
        let key = wrapped.key.split("/cryptoKeyVersions/").next().unwrap_or_default();
        let Decrypted { plaintext } =
            self.call(key, "decrypt", ("ciphertext", &wrapped.ciphertext)).await?;
        decode(&STANDARD, plaintext.expose())
    }
}

impl Google<'_> {
    async fn call<T: DeserializeOwned>(
        &self,
        key: &str,
        action: &str,
        input: (&str, &str),
    ) -> io::Result<T> {
        let provider = credentials::google(self.credentials, &self.server)?;
        let token = provider.get_credential().await.map_err(|error| describe(&error))?;
        let authenticated = STANDARD.encode(AUTHENTICATED_DATA);
        let body = BTreeMap::from([input, ("additionalAuthenticatedData", &authenticated)]);
        let mut call = post(&self.server, &format!("/v1/{}:{action}", as_path(key)?), &body)?;
        set_bearer(&mut call, &token.bearer)?;
        send(&self.server, call).await
    }
}
