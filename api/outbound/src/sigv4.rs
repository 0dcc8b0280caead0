//! Signs requests to AWS and compatible services with Signature Version 4. Pure.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::time::Timestamp;
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use crate::client::server_call::ServerCall;
use crate::client::{OutboundError, Target};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const UNSIGNABLE: OutboundError = OutboundError::Url("a header contains invalid characters");

/// An access key.
pub struct Credentials {
    /// The access key ID.
    pub key_id: Zeroizing<String>,
    /// The secret access key.
    pub secret: Zeroizing<String>,
    /// The session token of temporary credentials.
    pub session_token: Option<Zeroizing<String>>,
}

/// Signs the requests to one service in one region.
pub struct Signer {
    /// Who signs.
    pub credentials: Credentials,
    /// Such as `us-east-1`.
    pub region: String,
    /// Such as `s3`.
    pub service: &'static str,
}

/// Encodes a path segment, or the name or value of a query parameter, in the form that is signed.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

impl Signer {
    /// Signs the body and all headers of a request whose URL was built with [`encode`].
    pub fn sign(&self, call: &mut ServerCall, now: Timestamp) -> Result<(), OutboundError> {
        let target = Target::parse_http_or_https(&call.url)?;
        let now = OffsetDateTime::from_unix_timestamp(now.seconds())
            .unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let date = format!("{:04}{:02}{:02}", now.year(), u8::from(now.month()), now.day());
        let time = format!("{date}T{:02}{:02}{:02}Z", now.hour(), now.minute(), now.second());
        let payload = hex(&sha256(&call.body));
        call.headers.insert(HOST, header(target.authority())?);
        call.headers.insert("x-amz-date", header(&time)?);
        call.headers.insert("x-amz-content-sha256", header(&payload)?);
        if let Some(token) = &self.credentials.session_token {
            call.headers.insert("x-amz-security-token", header(token)?);
        }

        let (names, headers) = canonical_headers(&call.headers)?;
        let resource = self.canonical_resource(target.path());
        let request = [call.method.as_str(), &resource, &headers, &names, &payload].join("\n");
        let digest = hex(&sha256(Zeroizing::new(request).as_bytes()));
        let scope = format!("{date}/{}/{}/aws4_request", self.region, self.service);
        let secret = Zeroizing::new(["AWS4", &self.credentials.secret].concat().into_bytes());
        let key = scope.split('/').fold(secret, |key, part| mac(&key, part));
        let signature = hex(&mac(&key, &[ALGORITHM, &time, &scope, &digest].join("\n")));
        let authorization = format!(
            "{ALGORITHM} Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
            *self.credentials.key_id
        );
        call.headers.insert(AUTHORIZATION, header(&authorization)?);
        Ok(())
    }

    fn canonical_resource(&self, path_and_query: &str) -> String {
        let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
        // All other services encode the path twice.
        let path = if self.service == "s3" { path.to_owned() } else { path.replace('%', "%25") };
        let pairs = query.split_terminator('&');
        let mut pairs: Vec<_> =
            pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
        pairs.sort_unstable();
        let pairs: Vec<_> = pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
        format!("{path}\n{}", pairs.join("&"))
    }
}

/// The list of names, and the lines with names and values.
fn canonical_headers(headers: &HeaderMap) -> Result<(String, Zeroizing<String>), OutboundError> {
    let mut sorted = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in headers {
        let words: Vec<_> = value.to_str().map_err(|_| UNSIGNABLE)?.split_whitespace().collect();
        sorted.entry(name.as_str()).or_default().push(words.join(" "));
    }
    let lines = sorted.iter().map(|(name, values)| [name, ":", &values.join(","), "\n"].concat());
    let lines = Zeroizing::new(lines.collect::<String>());
    Ok((sorted.into_keys().collect::<Vec<_>>().join(";"), lines))
}

fn header(text: &str) -> Result<HeaderValue, OutboundError> {
    let mut value = HeaderValue::try_from(text).map_err(|_| UNSIGNABLE)?;
    value.set_sensitive(true);
    Ok(value)
}

fn mac(key: &[u8], text: &str) -> Zeroizing<Vec<u8>> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    Zeroizing::new(hmac::sign(&key, text.as_bytes()).as_ref().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_the_listing_example_of_amazon_s3() {
        let credentials = Credentials {
            key_id: "AKIAIOSFODNN7EXAMPLE".to_owned().into(),
            secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned().into(),
            session_token: None,
        };
        let mut call = ServerCall {
            method: http::Method::GET,
            url: "https://examplebucket.s3.amazonaws.com/?prefix=J&max-keys=2".to_owned(),
            headers: HeaderMap::new(),
            body: bytes::Bytes::new(),
            ca_pem: None,
            client_certificate: None,
            server_name: None,
        };
        let signer = Signer { credentials, region: "us-east-1".to_owned(), service: "s3" };
        signer.sign(&mut call, Timestamp(1_369_353_600_000)).unwrap();
        assert_eq!(
            call.headers[AUTHORIZATION].to_str().unwrap().rsplit('=').next(),
            Some("34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7")
        );
    }
}
