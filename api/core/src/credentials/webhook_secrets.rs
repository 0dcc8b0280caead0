//! The secrets of a webhook, and the signature of its messages according to the Standard Webhooks specification.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_types::field::SecretText;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// What is sealed, as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct WebhookSecrets {
    /// The URL of the receiver. Whoever knows that of a chat service can post to the channel.
    pub url: SecretText,
    /// See [`SigningKey::parse`].
    pub signing_key: SecretText,
}

/// Signs the messages of one webhook.
#[derive(Debug)]
pub struct SigningKey(hmac::Key);

impl SigningKey {
    /// Parses `whsec_`, followed by 24 to 64 bytes in Base64.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = Zeroizing::new(STANDARD.decode(text.strip_prefix("whsec_")?).ok()?);
        (24..=64).contains(&bytes.len()).then(|| Self(hmac::Key::new(hmac::HMAC_SHA256, &bytes)))
    }

    /// The value of the header `webhook-signature`.
    pub fn sign(&self, id: &str, timestamp: i64, body: &str) -> String {
        let tag = hmac::sign(&self.0, format!("{id}.{timestamp}.{body}").as_bytes());
        format!("v1,{}", STANDARD.encode(tag))
    }
}
