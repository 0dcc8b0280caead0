//! The stream below the driver: it adds TLS, and records what the login messages reveal about the server.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use aws_lc_rs::digest;
use bytes::BytesMut;
use postgres_protocol::message::backend::Message;
use rustls::ClientConfig;
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry as oid;
use x509_parser::prelude::FromDer;

use super::scram::ScramParameters;
use crate::tls::{Duplex, handshake};

/// More than a server sends until a login is complete.
const CAPTURED_BYTES_MAX: usize = 16 * 1024;

/// What the server has sent since the connection was opened.
#[derive(Clone, Default)]
pub(super) struct CapturedBytes(Arc<Mutex<Vec<u8>>>);

impl CapturedBytes {
    fn add(&self, bytes: &[u8]) {
        let mut captured = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let room = CAPTURED_BYTES_MAX.saturating_sub(captured.len());
        captured.extend_from_slice(&bytes[..room.min(bytes.len())]);
    }

    pub(super) fn parse(&self) -> (Option<i32>, Option<ScramParameters>) {
        let captured = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut bytes = BytesMut::from(captured.as_slice());
        let (mut process, mut salted) = (None, None);
        while let Ok(Some(message)) = Message::parse(&mut bytes) {
            if let Message::AuthenticationSaslContinue(body) = &message {
                salted = ScramParameters::parse(body.data());
            } else if let Message::BackendKeyData(body) = &message {
                process = Some(body.process_id());
            }
        }
        (process, salted)
    }
}

/// Creates TLS handshakes; without TLS it returns the stream unchanged.
pub(super) struct Connector {
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) captured: CapturedBytes,
}

impl<S> MakeTlsConnect<S> for Connector
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    type Stream = Stream;
    type TlsConnect = Handshake;
    type Error = Infallible;

    fn make_tls_connect(&mut self, host: &str) -> Result<Handshake, Infallible> {
        let tls = self.tls.clone().map(|config| (config, host.to_owned()));
        Ok(Handshake { tls, captured: self.captured.clone() })
    }
}

/// One TLS handshake.
pub(super) struct Handshake {
    tls: Option<(Arc<ClientConfig>, String)>,
    captured: CapturedBytes,
}

impl<S> TlsConnect<S> for Handshake
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    type Stream = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn connect(self, stream: S) -> Self::Future {
        Box::pin(async move {
            let Self { tls, captured } = self;
            let Some((config, name)) = tls else {
                return Ok(Stream { inner: Box::new(stream), end_point: None, captured });
            };
            let connected = handshake(config, name, stream).await?;
            let own = connected.get_ref().1.peer_certificates().and_then(|sent| sent.first());
            let end_point = own.and_then(certificate_digest);
            Ok(Stream { inner: Box::new(connected), end_point, captured })
        })
    }
}

/// The hash of the server's certificate for channel binding (RFC 5929, `tls-server-end-point`).
fn certificate_digest(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let signed_by = &parsed.signature_algorithm.algorithm;
    let is_of = |these: &[oid::Oid<'_>]| these.contains(signed_by);
    let algorithm = if is_of(&[oid::OID_PKCS1_SHA384WITHRSA, oid::OID_SIG_ECDSA_WITH_SHA384]) {
        &digest::SHA384
    } else if is_of(&[oid::OID_PKCS1_SHA512WITHRSA, oid::OID_SIG_ECDSA_WITH_SHA512]) {
        &digest::SHA512
    } else if is_of(&[
        oid::OID_PKCS1_SHA256WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA256,
        // RFC 5929 requires SHA-256 for these weaker algorithms, too.
        oid::OID_PKCS1_SHA1WITHRSA,
        oid::OID_PKCS1_MD5WITHRSAENC,
    ]) {
        &digest::SHA256
    } else {
        return None;
    };
    Some(digest::digest(algorithm, certificate).as_ref().to_vec())
}

/// A connection that records what the server sends during the login.
pub(super) struct Stream {
    inner: Box<dyn Duplex>,
    end_point: Option<Vec<u8>>,
    captured: CapturedBytes,
}

impl TlsStream for Stream {
    fn channel_binding(&self) -> ChannelBinding {
        self.end_point
            .clone()
            .map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut *self.inner).poll_read(cx, buf);
        self.captured.add(&buf.filled()[before..]);
        polled
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.inner).poll_shutdown(cx)
    }
}
