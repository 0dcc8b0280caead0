//! Logins to Vault or OpenBao with a password or secret ID, whose rejection can lock the account.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;

use super::server_call::{RESPONSE_BYTES_MAX, ServerCall};
use super::{OutboundClient, OutboundError};
use crate::lockout::{AccountKind, LATE_VERDICT_TIMEOUT, LoginGuard, Rejected, Verdict};

type LoginResult = Result<(StatusCode, Bytes), OutboundError>;

impl OutboundClient {
    /// Sends a login, and returns the status and body of any response but a rejection.
    ///
    /// # Errors
    /// If Vault has rejected this body, now or recently.
    pub async fn log_in_to_vault(
        self: &Arc<Self>,
        call: ServerCall,
    ) -> Result<LoginResult, Rejected> {
        let namespace = call.headers.get("x-vault-namespace");
        let namespace = namespace.map(|name| String::from_utf8_lossy(name.as_bytes()).into_owned());
        let guard =
            LoginGuard::new(AccountKind::Shared, &[&call.url, &namespace.unwrap_or_default()]);
        let (client, body) = (Arc::clone(self), call.body.clone());
        let login = Box::pin(async move {
            let limit = client.timeout + LATE_VERDICT_TIMEOUT;
            let response = client.call_server_within(call, RESPONSE_BYTES_MAX, limit).await;
            response.map(|response| (response.status(), response.into_body()))
        });
        let credential = [&*body];
        let attempt = tokio::time::timeout(self.timeout, guard.attempt(&credential, login, judge));
        attempt.await.unwrap_or(Ok(Err(OutboundError::Timeout(self.timeout))))
    }
}

fn judge(result: &LoginResult) -> Verdict {
    match result {
        Ok((status, body)) => Verdict::of_vault_login(status.as_u16(), body),
        Err(_) => Verdict::Unknown,
    }
}
