//! Signs the requests to S3. Buckets with Object Lock require a signed checksum, and `Content-MD5` is the only one that
//! all compatible services accept. The library cannot send it, so its own signing is turned off.

use std::io;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use conclave_common::clock::SystemClock;
use conclave_domain::types::time::Clock;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::sigv4::Signer;
use http::Method;
use md5::{Digest, Md5};
use object_store::aws::AwsCredentialProvider;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};

use crate::cloud::credentials::aws_keys;
use crate::cloud::transport::Transport;

#[derive(Debug)]
pub(super) struct S3Signer {
    pub(super) transport: Transport,
    pub(super) credentials: AwsCredentialProvider,
    pub(super) region: String,
}

impl S3Signer {
    async fn sign(&self, call: &mut ServerCall) -> io::Result<()> {
        let credentials = aws_keys(&self.credentials).await?;
        call.url = with_canonical_query(&call.url);
        if call.method == Method::PUT {
            let checksum = STANDARD.encode(Md5::digest(&call.body[..]));
            call.headers.insert("content-md5", checksum.try_into().map_err(io::Error::other)?);
        }
        let signer = Signer { credentials, region: self.region.clone(), service: "s3" };
        signer.sign(call, SystemClock.now()).map_err(|error| io::Error::other(error.to_string()))
    }
}

#[async_trait]
impl HttpService for S3Signer {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut call = self.transport.prepare(request).await?;
        let signed = self.sign(&mut call).await;
        signed.map_err(|error| HttpError::new(HttpErrorKind::InvalidRequest, error))?;
        self.transport.send(call).await
    }
}

/// The library encodes a query as a form, which differs from the encoding of signatures in three characters.
fn with_canonical_query(url: &str) -> String {
    let Some((path, query)) = url.split_once('?') else { return url.to_owned() };
    format!("{path}?{}", query.replace('+', "%20").replace('*', "%2A").replace("%7E", "~"))
}
