//! An HTTP connection, which can serve one request after another.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response};
use http_body::{Body, Frame};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;

use super::target::BoxedStream;

/// The task that runs a connection. It ends with its last user, whatever happens.
type Driver = Arc<JoinSet<hyper::Result<()>>>;

/// The origin of a connection, and the CA certificates with which it was verified.
pub(super) type Peer = (String, Option<String>);

/// The connection of a request. The next one uses it again if it goes to the same server, and trusts the same CAs.
#[derive(Default)]
pub struct KeptConnection(Option<Connection>);

pub(super) struct Connection {
    /// `None` if no other request may use it.
    peer: Option<Peer>,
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

impl KeptConnection {
    /// The connection, if it leads to this peer and is still open.
    pub(super) async fn take(&mut self, peer: Option<&Peer>) -> Option<Connection> {
        let mut kept = self.0.take().filter(|one| peer.is_some() && one.peer.as_ref() == peer)?;
        kept.sender.ready().await.is_ok().then_some(kept)
    }

    /// Keeps the connection of a response.
    pub(super) fn keep(
        &mut self,
        connection: Connection,
        response: Response<Incoming>,
    ) -> Response<ResponseBody> {
        let driver = Arc::clone(&connection.driver);
        self.0 = Some(connection);
        response.map(|body| ResponseBody { body, _driver: driver })
    }
}

impl Connection {
    pub(super) async fn open(stream: BoxedStream, peer: Option<Peer>) -> hyper::Result<Self> {
        let (sender, driver) = handshake(TokioIo::new(stream)).await?;
        Ok(Self { peer, sender, driver: Arc::new(JoinSet::from_iter([driver])) })
    }

    pub(super) async fn send(
        mut self,
        request: Request<Full<Bytes>>,
    ) -> (hyper::Result<Response<Incoming>>, Self) {
        (self.sender.send_request(request).await, self)
    }
}
