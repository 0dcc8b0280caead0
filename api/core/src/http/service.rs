//! What a listener passes its requests to.

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response};
use rustls::pki_types::CertificateDer;
use tower::ServiceExt as _;

/// The other end of a connection.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Its address; the client's address, if a load balancer sends it in a PROXY header.
    pub address: std::net::SocketAddr,
    /// Whether the address comes from a PROXY header.
    pub is_proxied: bool,
    /// The client's certificate chain, as checked by the listener's verifier; empty without one.
    pub certificates: Arc<[CertificateDer<'static>]>,
}

type Respond = dyn Fn(Request<Body>, Peer) -> BoxFuture<'static, Response<Body>> + Send + Sync;

/// Answers the requests of a listener. Clones share it.
#[derive(Clone)]
pub struct HttpService(Arc<Respond>);

impl HttpService {
    /// Creates a service from a function that answers requests.
    pub fn new<F>(respond: impl Fn(Request<Body>, Peer) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Response<Body>> + Send + 'static,
    {
        Self(Arc::new(move |request, peer| Box::pin(respond(request, peer))))
    }

    /// Answers one request.
    pub fn call(&self, request: Request<Body>, peer: Peer) -> BoxFuture<'static, Response<Body>> {
        (self.0)(request, peer)
    }
}

/// The handlers of the router get the [`Peer`] as an extension of the request.
impl From<Router> for HttpService {
    fn from(router: Router) -> Self {
        Self::new(move |mut request, peer| {
            request.extensions_mut().insert(peer);
            router.clone().oneshot(request).map(|Ok(response)| response)
        })
    }
}

impl fmt::Debug for HttpService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpService").finish_non_exhaustive()
    }
}
