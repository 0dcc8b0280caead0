//! Requests of the node to servers that operators configure through the API, such as a Vault. They follow
//! the same rules as those to servers that policies name.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Response};
use zeroize::Zeroizing;

use super::{
    ClientIdentity, KeptConnection, OutboundClient, OutboundError, Outgoing, ResponseBody, Target,
    read_body,
};

/// Most bytes of a response.
pub(super) const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A request to such a server.
pub struct ServerCall {
    /// The method.
    pub method: Method,
    /// The whole URL. Plain HTTP is only for servers on this machine.
    pub url: String,
    /// Headers besides the usual ones.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// CA certificates of the server as PEM; by default those of the system.
    pub ca_pem: Option<String>,
    /// A certificate of this client and its key, as PEM.
    pub client_certificate: Option<(String, Zeroizing<String>)>,
    /// The name in the server's certificate, if it is not the host in the URL.
    pub server_name: Option<String>,
}

/// Parses the URL of a [`ServerCall`].
pub fn parse_server_url(url: &str) -> Result<Target, OutboundError> {
    let target = Target::parse_http_or_https(url)?;
    let is_local = target.host == "localhost" || target.host.parse().is_ok_and(super::is_local);
    if target.is_http && !is_local {
        return Err(OutboundError::Url("the URL must start with https://"));
    }
    Ok(target)
}

impl OutboundClient {
    /// Sends a request. Returns status and body, whatever the status.
    ///
    /// # Errors
    /// Why there is no response.
    pub async fn call_server(&self, call: ServerCall) -> Result<(u16, Bytes), OutboundError> {
        let response = self.call_server_within(call, RESPONSE_BYTES_MAX, self.timeout).await?;
        Ok((response.status().as_u16(), response.into_body()))
    }

    /// Sends a request, and returns the response as it arrives. The caller limits its time and size.
    ///
    /// # Errors
    /// Why there is no response.
    pub async fn open_stream(
        &self,
        call: ServerCall,
        kept: &mut KeptConnection,
    ) -> Result<Response<ResponseBody>, OutboundError> {
        let ServerCall { method, url, headers, body, ca_pem, client_certificate, server_name } =
            call;
        let (target, authorities) = (&parse_server_url(&url)?, ca_pem.as_deref());
        let identity = ClientIdentity { certificate: client_certificate, server_name };
        self.exchange(Outgoing { target, method, headers, body, authorities, identity }, kept).await
    }

    /// As [`Self::call_server`], with other limits, and returns the headers too.
    pub async fn call_server_within(
        &self,
        call: ServerCall,
        bytes_max: usize,
        time_max: Duration,
    ) -> Result<Response<Bytes>, OutboundError> {
        let exchange = async {
            let response = self.open_stream(call, &mut KeptConnection::default()).await?;
            let (head, body) = response.into_parts();
            Ok(Response::from_parts(head, read_body(body, bytes_max).await?))
        };
        match tokio::time::timeout(time_max, exchange).await {
            Ok(answer) => answer,
            Err(_elapsed) => Err(OutboundError::Timeout(time_max)),
        }
    }
}
