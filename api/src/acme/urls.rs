//! URLs of ACME's resources: absolute, with the host that the client asked.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::pki::records::CaId;
use conclave_domain::types::id::AccountName;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// What a path segment need not encode.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The profile that a request is about.
#[derive(Debug, Clone)]
pub(crate) struct Directory {
    pub(crate) ca: CaId,
    pub(crate) profile: String,
    /// URL of the server and the path of the profile.
    base: String,
}

impl Directory {
    pub(crate) fn of(call: &RequestContext) -> Result<Self, ApiError> {
        let name = call.params.issuer.clone().ok_or(ApiError::NOT_FOUND)?;
        let profile = call.params.name.clone().ok_or(ApiError::NOT_FOUND)?;
        let account = call.account()?.clone();
        let segments: Vec<String> = [account.as_str()]
            .into_iter()
            .chain(name.split('/'))
            .chain([profile.as_str()])
            .map(|segment| utf8_percent_encode(segment, SEGMENT).to_string())
            .collect();
        let base = format!("https://{}/acme/{}", host(call), segments.join("/"));
        Ok(Self { ca: CaId { account, name }, profile, base })
    }

    pub(crate) fn account(&self) -> &AccountName {
        &self.ca.account
    }

    /// A resource below the directory.
    pub(crate) fn url(&self, rest: &str) -> String {
        format!("{}/{rest}", self.base)
    }
}

/// The host that the client asked.
pub(crate) fn host(call: &RequestContext) -> String {
    call.header("host").unwrap_or("localhost").to_ascii_lowercase()
}
