//! What a handler returns. Bodies with secrets are zeroized once they are sent.

use axum::body::Body;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use http::{Response, StatusCode};
use serde::Serialize;
use zeroize::Zeroizing;

use crate::error::{JSON, TEXT};
use crate::ports::Secret;
use crate::wire::json;

/// A successful response.
#[derive(Debug)]
pub struct ApiResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// The media type, if there is a body.
    pub content_type: Option<HeaderValue>,
    /// The body.
    pub body: Bytes,
    /// Headers besides those that every response has.
    pub headers: Vec<(HeaderName, HeaderValue)>,
}

impl ApiResponse {
    /// A response without a body.
    pub const fn empty(status: StatusCode) -> Self {
        Self { status, content_type: None, body: Bytes::new(), headers: Vec::new() }
    }

    /// A response with a JSON body.
    pub fn json(value: &impl Serialize) -> Self {
        Self::json_bytes(json::to_vec(value))
    }

    /// A response with a JSON body that contains secrets. It is wiped from memory once it is sent.
    pub fn secret_json(value: &impl Serialize) -> Self {
        Self::json_bytes(into_wiped_bytes(json::to_zeroizing_vec(value)))
    }

    /// A response with a body that is already JSON.
    pub fn json_bytes(body: impl Into<Bytes>) -> Self {
        Self { content_type: Some(JSON), body: body.into(), ..Self::empty(StatusCode::OK) }
    }

    /// A response with a plain text body.
    pub fn text(body: impl Into<Bytes>) -> Self {
        Self { content_type: Some(TEXT), body: body.into(), ..Self::empty(StatusCode::OK) }
    }

    /// Sets the status.
    #[must_use]
    pub fn status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// Converts it for the HTTP server.
    pub fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::from(self.body));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        // With those that every response gets.
        headers.reserve(self.headers.len() + 6);
        if let Some(content_type) = self.content_type {
            headers.insert(CONTENT_TYPE, content_type);
        }
        headers.extend(self.headers);
        response
    }
}

/// Bytes that are zeroized once the response is sent.
pub fn into_wiped_bytes(bytes: Zeroizing<Vec<u8>>) -> Bytes {
    struct Owner(Zeroizing<Vec<u8>>);
    impl AsRef<[u8]> for Owner {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
    Bytes::from_owner(Owner(bytes))
}

/// A secret as a response body, without a copy; zeroized once the response is sent.
pub fn secret_into_bytes(secret: Secret) -> Bytes {
    struct Owner(Secret);
    impl AsRef<[u8]> for Owner {
        fn as_ref(&self) -> &[u8] {
            self.0.expose_secret()
        }
    }
    Bytes::from_owner(Owner(secret))
}
