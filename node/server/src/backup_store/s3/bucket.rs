//! Signed, blocking, path-style requests to one bucket.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use conclave_common::clock::SystemClock;
use conclave_domain::time::Clock;
use conclave_outbound::client::OutboundClient;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::sigv4::{Signer, encode};
use http::header::{ACCEPT, CONTENT_LENGTH, RANGE};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use ipnet::{Ipv4Net, Ipv6Net};
use tokio::runtime::Handle;

use super::{credentials, xml};
use crate::config::S3Config;

/// The most bytes in one request or response, and so in memory.
pub(super) const PART_BYTES: usize = 8 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);
/// For requests that transfer or assemble content.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(3);

pub(super) struct Bucket {
    url: String,
    ca_pem: Option<String>,
    signer: Signer,
    client: OutboundClient,
    runtime: Handle,
}

impl Bucket {
    pub(super) fn new(config: &S3Config) -> io::Result<Self> {
        let credentials = credentials::read(&config.credentials_file)
            .map_err(|error| file_error("credentials_file", &config.credentials_file, &error))?;
        let ca_pem = config.ca_file.as_ref().map(|path| {
            std::fs::read_to_string(path).map_err(|error| file_error("ca_file", path, &error))
        });
        // The endpoint comes from the operator, not from policy.
        let all_networks = vec![Ipv4Net::default().into(), Ipv6Net::default().into()];
        Ok(Self {
            url: format!("{}/{}", config.endpoint.trim_end_matches('/'), encode(&config.bucket)),
            ca_pem: ca_pem.transpose()?,
            signer: Signer { credentials, region: config.region.clone(), service: "s3" },
            client: OutboundClient::new(all_networks, TIMEOUT, None),
            runtime: Handle::try_current().map_err(io::Error::other)?,
        })
    }

    /// A request without a body. The empty key stands for the bucket.
    pub(super) fn request(&self, method: Method, key: &str, query: &[(&str, &str)]) -> ServerCall {
        let mut url = self.url.clone();
        for segment in key.split_terminator('/') {
            url.extend(["/", &encode(segment)]);
        }
        for (at, &(name, value)) in query.iter().enumerate() {
            url.extend([if at == 0 { "?" } else { "&" }, name, "=", &encode(value)]);
        }
        ServerCall {
            method,
            url,
            // The client's default is JSON, which Ceph would honor.
            headers: HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("*/*"))]),
            body: Bytes::new(),
            ca_pem: self.ca_pem.clone(),
            client_certificate: None,
            server_name: None,
        }
    }

    /// Sends a request that must succeed.
    pub(super) fn send(&self, mut call: ServerCall) -> io::Result<Response<Bytes>> {
        self.signer
            .sign(&mut call, SystemClock.now())
            .map_err(|error| io::Error::other(error.to_string()))?;
        let method = call.method.clone();
        let is_write = method == Method::PUT || method == Method::POST;
        if is_write {
            // Some services require it for an empty body too.
            call.headers.insert(CONTENT_LENGTH, call.body.len().into());
        }
        let is_transfer = is_write || call.headers.contains_key(RANGE);
        let timeout = if is_transfer { TRANSFER_TIMEOUT } else { TIMEOUT };
        let exchange = self.client.call_server_within(call, PART_BYTES, timeout);
        let response = self.runtime.block_on(exchange);
        let response = response
            .map_err(|error| io::Error::other(format!("S3 {method} request failed: {error}")))?;
        check(&method, response.status(), response.body())?;
        Ok(response)
    }

    /// As [`Self::send`], and returns the XML document.
    pub(super) fn document(&self, call: ServerCall) -> io::Result<String> {
        Ok(String::from_utf8_lossy(self.send(call)?.body()).into_owned())
    }

    /// Deletes an object or an upload, if it exists.
    pub(super) fn delete(&self, key: &str, query: &[(&str, &str)]) -> io::Result<()> {
        match self.send(self.request(Method::DELETE, key, query)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map(drop),
        }
    }
}

fn file_error(setting: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("backup.{setting} {}: {error}", path.display()))
}

/// Reports only the code of an error, because the rest of the document can quote credentials.
fn check(method: &Method, status: StatusCode, body: &[u8]) -> io::Result<()> {
    let code = || xml::text(&String::from_utf8_lossy(body), "Code").ok();
    // Completing an upload can fail after status 200 has been sent.
    if status.is_success() && (method != Method::POST || code().is_none()) {
        return Ok(());
    }
    let code = code()
        .filter(|code| code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    let code = code.as_deref().unwrap_or("no error code");
    let kind = match code {
        "NoSuchKey" | "NoSuchUpload" => ErrorKind::NotFound,
        "InvalidRange" => ErrorKind::UnexpectedEof,
        _ => ErrorKind::Other,
    };
    let advice = match code {
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "ExpiredToken" | "InvalidToken" => {
            "; check backup.credentials_file"
        }
        "AccessDenied" => "; check the permissions of the access key",
        "NoSuchBucket" => "; create the bucket or correct its name",
        "PermanentRedirect" | "AuthorizationHeaderMalformed" => {
            "; check backup.endpoint and backup.region"
        }
        "RequestTimeTooSkewed" => "; check the system clock",
        _ => "",
    };
    let status = status.as_u16();
    Err(io::Error::new(
        kind,
        format!("S3 {method} request failed with status {status} ({code}){advice}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_with_status_200_fails_an_upload_and_shows_only_its_code() {
        let body = b"<Error><Code>InternalError</Code><Message>AKIA</Message></Error>";
        let error = check(&Method::POST, StatusCode::OK, body).unwrap_err().to_string();
        assert!(error.contains("InternalError") && !error.contains("AKIA"), "{error}");
        check(&Method::GET, StatusCode::OK, body).unwrap();
    }

    #[test]
    fn missing_bucket_is_not_a_missing_object() {
        let kind =
            |body: &[u8]| check(&Method::GET, StatusCode::NOT_FOUND, body).unwrap_err().kind();
        assert_eq!(kind(b"<Code>NoSuchKey</Code>"), ErrorKind::NotFound);
        assert_eq!(kind(b"<Code>NoSuchBucket</Code>"), ErrorKind::Other);
    }
}
