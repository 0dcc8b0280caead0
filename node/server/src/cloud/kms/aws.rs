//! AWS Key Management Service.

use std::collections::BTreeMap;
use std::io;

use async_trait::async_trait;
use base64::engine::general_purpose::STANDARD;
use conclave_common::clock::SystemClock;
use conclave_domain::types::time::Clock;
use conclave_operations::PrivateText;
use conclave_outbound::sigv4::Signer;
use conclave_storage::seal::Secret;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::request::{decode, encode, post, send, set_header};
use super::service::{Kms, Wrapped};
use crate::cloud::credentials;
use crate::cloud::transport::Transport;
use crate::config::AwsSource;

/// Key policies can require it, and CloudTrail records it.
const CONTEXT: [(&str, &str); 1] = [("conclave", "master-key")];

pub(super) struct Aws<'a> {
    pub(super) server: Transport,
    pub(super) region: &'a str,
    pub(super) credentials: &'a AwsSource,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Request<'a> {
    key_id: &'a str,
    encryption_context: BTreeMap<&'a str, &'a str>,
    #[serde(flatten)]
    input: BTreeMap<&'a str, &'a str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Encrypted {
    /// The ARN, even if the request named an alias, which can move.
    key_id: String,
    ciphertext_blob: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Decrypted {
    plaintext: PrivateText,
}

#[async_trait(?Send)]
impl Kms for Aws<'_> {
    async fn wrap(&self, name: &str, plain: &Secret) -> io::Result<Wrapped> {
        let plain = encode(&STANDARD, plain);
        let Encrypted { key_id, ciphertext_blob } =
            self.call("Encrypt", name, ("Plaintext", plain.expose())).await?;
        Ok(Wrapped { key: key_id, ciphertext: ciphertext_blob })
    }

    async fn unwrap(&self, wrapped: &Wrapped) -> io::Result<Secret> {
        let key = replica(&wrapped.key, self.region);
        let Decrypted { plaintext } =
            self.call("Decrypt", &key, ("CiphertextBlob", &wrapped.ciphertext)).await?;
        decode(&STANDARD, plaintext.expose())
    }
}

impl Aws<'_> {
    async fn call<T: DeserializeOwned>(
        &self,
        action: &str,
        key_id: &str,
        input: (&str, &str),
    ) -> io::Result<T> {
        let provider = credentials::aws(self.credentials, &self.server)?;
        let credentials = credentials::aws_keys(&provider).await?;
        let request = Request { key_id, encryption_context: CONTEXT.into(), input: [input].into() };
        let mut call = post(&self.server, "/", &request)?;
        set_header(&mut call, "content-type", "application/x-amz-json-1.1")?;
        set_header(&mut call, "x-amz-target", &format!("TrentService.{action}"))?;
        let signer = Signer { credentials, region: self.region.to_owned(), service: "kms" };
        signer
            .sign(&mut call, SystemClock.now())
            .map_err(|error| io::Error::other(error.to_string()))?;
        send(&self.server, call).await
    }
}

/// The ARN of a multi-Region key in another region, where a backup may be restored.
fn replica(arn: &str, region: &str) -> String {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", partition, "kms", _, account, key] if key.starts_with("key/mrk-") => {
            format!("arn:{partition}:kms:{region}:{account}:{key}")
        }
        _ => arn.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_multi_region_key_is_looked_for_in_the_configured_region() {
        let (single, multi) =
            ("arn:aws:kms:eu-west-1:1:key/12", "arn:aws:kms:eu-west-1:1:key/mrk-12");
        assert_eq!(replica(single, "us-east-2"), single);
        assert_eq!(replica(multi, "us-east-2"), "arn:aws:kms:us-east-2:1:key/mrk-12");
    }
}
