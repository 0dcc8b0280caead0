//! What an application does when it starts: it logs in on a new connection, reads its secrets, and disconnects.

use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::http1::Http1Connection;
use super::outcome::RequestOutcome;

/// The API that an application uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretsApi {
    /// Conjur's, in which a response is the token or the value itself.
    Conjur,
    /// Vault's, in which both are fields of a JSON document.
    Vault,
}

/// A secret that an application reads.
#[derive(Debug)]
pub struct SecretRead {
    /// The path of the request.
    pub path: String,
    /// What the response must contain. It needs no JSON escaping.
    pub value: String,
}

impl SecretsApi {
    /// The `Authorization` header for the token in a login response.
    pub fn authorization(self, response: &[u8]) -> String {
        match self {
            Self::Conjur => format!("Token token=\"{}\"", STANDARD.encode(response)),
            Self::Vault => {
                let response: Value = serde_json::from_slice(response).unwrap_or_default();
                format!("Bearer {}", response["auth"]["client_token"].as_str().unwrap_or_default())
            }
        }
    }

    fn has_value(self, response: &[u8], value: &str) -> bool {
        match self {
            Self::Conjur => response == value.as_bytes(),
            // Parsing would take CPU time from the server.
            Self::Vault => str::from_utf8(response).is_ok_and(|text| text.contains(value)),
        }
    }

    pub(super) async fn start_application(
        self,
        mut connection: Http1Connection,
        host: &str,
        login: &[u8],
        reads: &[SecretRead],
    ) -> io::Result<RequestOutcome> {
        let response = connection.exchange_with_body(login).await?;
        if response.status != 200 {
            let (status, text) = (response.status, response.text());
            return Ok(RequestOutcome::Failure(format!("the login returned {status} {text}")));
        }
        let token = self.authorization(&response.body);
        for SecretRead { path, value } in reads {
            let request =
                format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: {token}\r\n\r\n");
            let response = connection.exchange_with_body(request.as_bytes()).await?;
            if response.status != 200 || !self.has_value(&response.body, value) {
                let (status, text) = (response.status, response.text());
                return Ok(RequestOutcome::Failure(format!("{path} returned {status} {text}")));
            }
        }
        connection.close().await;
        Ok(RequestOutcome::Success)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_with_another_value_is_rejected() {
        let document = br#"{"data":{"data":{"value":"first"}}}"#;
        for (api, response) in [(SecretsApi::Conjur, &b"first"[..]), (SecretsApi::Vault, document)]
        {
            assert!(api.has_value(response, "first"));
            assert!(!api.has_value(response, "second"));
        }
    }
}
