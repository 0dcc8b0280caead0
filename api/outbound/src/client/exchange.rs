//! Sends one HTTP request, over a new connection or over that of the previous request.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{ACCEPT, ACCEPT_ENCODING, HOST, USER_AGENT};
use http::{HeaderMap, Method, Request, Response};
use http_body::{Body, Frame};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;

use super::{BoxedStream, ClientIdentity, OutboundClient, OutboundError, Target, truncated};

/// The task that runs a connection. It ends with its last user, whatever happens.
type Driver = Arc<JoinSet<hyper::Result<()>>>;

pub(super) struct Outgoing<'a> {
    pub(super) target: &'a Target,
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    pub(super) authorities: Option<&'a str>,
    pub(super) identity: ClientIdentity,
}

/// The connection of a request. The next one uses it again if it goes to the same server, and trusts the same CAs.
#[derive(Default)]
pub struct KeptConnection(Option<Connection>);

struct Connection {
    /// The origin and the CA certificates. `None` if the request had an identity of its own.
    key: Option<(String, Option<String>)>,
    sender: SendRequest<Full<Bytes>>,
    driver: Driver,
}

/// The body of a response, with the connection that it comes from.
pub struct ResponseBody {
    body: Incoming,
    _driver: Driver,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }
}

impl OutboundClient {
    /// Returns the response, whatever its status.
    pub(super) async fn exchange(
        &self,
        request: Outgoing<'_>,
        kept: &mut KeptConnection,
    ) -> Result<Response<ResponseBody>, OutboundError> {
        let Outgoing { target, method, mut headers, body, authorities, identity } = request;
        let plain_hop = if target.is_http { self.proxy_for(target)? } else { None };
        let mut uri = target.path.clone();
        if let Some(hop) = &plain_hop {
            uri.insert_str(0, &target.origin());
            headers.extend(hop.authorization_header());
        }
        let is_anonymous = identity.certificate.is_none() && identity.server_name.is_none();
        let key = is_anonymous.then(|| (target.origin(), authorities.map(str::to_owned)));
        let mut open = kept.0.take().filter(|one| key.is_some() && one.key == key);
        if let Some(connection) = &mut open
            && connection.sender.ready().await.is_err()
        {
            open = None;
        }
        let mut connection = if let Some(open) = open {
            open
        } else {
            let stream: BoxedStream = if !target.is_http {
                let protocols: &[&[u8]] = &[b"http/1.1"];
                Box::new(self.connect_tls_with(target, authorities, protocols, &identity).await?)
            } else if let Some(hop) = &plain_hop {
                self.connect_proxy(hop).await?
            } else {
                Box::new(self.connect(&target.host, target.port).await?)
            };
            let (sender, driver) =
                handshake(TokioIo::new(stream)).await.map_err(|_| truncated())?;
            Connection { key, sender, driver: Arc::new(JoinSet::from_iter([driver])) }
        };
        let mut request = Request::builder()
            .method(method)
            .uri(uri)
            .header(HOST, &target.authority)
            .header(ACCEPT, "application/json")
            .header(ACCEPT_ENCODING, "identity")
            .header(USER_AGENT, "conclave")
            .body(Full::new(body))
            .map_err(|_| {
                OutboundError::Url("the URL or a header is not valid in an HTTP request")
            })?;
        request.headers_mut().extend(headers);
        let sending = async move { (connection.sender.send_request(request).await, connection) };
        let (response, connection) = match &plain_hop {
            Some(hop) => Box::pin(hop.guard(target, sending)).await?,
            None => sending.await,
        };
        let (response, driver) =
            (response.map_err(|_| truncated())?, Arc::clone(&connection.driver));
        kept.0 = Some(connection);
        Ok(response.map(|body| ResponseBody { body, _driver: driver }))
    }
}
