//! Tracks the voters to which a read-only follower has referred a client's writes.

use reqwest::header::HeaderMap;
use reqwest::{StatusCode, Url};

/// The header with the voters' URL, which a follower adds when it refuses a write.
const LEADER: &str = "x-conclave-leader";

/// What a client has learned from its requests to the voters.
#[derive(Clone, Default)]
pub(super) struct Voters {
    /// Their URL, until a request to it fails.
    pub(super) url: Option<String>,
    /// The highest log index in their responses, which the follower must apply before it responds.
    pub(super) index: Option<u64>,
}

/// Where a follower refers a write that it has refused.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Referral {
    To(String),
    InvalidUrl(String),
    NoLeader,
}

impl Referral {
    /// Returns `None` for any other response. Logins with a code and Vault's routes are refused with 503.
    pub(super) fn read(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Option<Self> {
        if !matches!(status, StatusCode::METHOD_NOT_ALLOWED | StatusCode::SERVICE_UNAVAILABLE) {
            return None;
        }
        match headers.get(LEADER).and_then(|value| value.to_str().ok()) {
            Some(url) if is_server_url(url) => Some(Self::To(url.trim_end_matches('/').to_owned())),
            Some(url) => Some(Self::InvalidUrl(url.to_owned())),
            None => {
                // Only a follower's error has this numeric code.
                let document: serde_json::Value = serde_json::from_slice(body).ok()?;
                (document["error"]["code"] == 405).then_some(Self::NoLeader)
            }
        }
    }

    /// Why the write has not reached a voter, if this is the last response to it.
    pub(super) fn explanation(&self) -> String {
        let (url, problem) = match self {
            Self::To(url) => (url, "but the request had already been referred by a follower"),
            Self::InvalidUrl(url) => (url, "which is not a valid https:// URL of a server"),
            Self::NoLeader => {
                return "This node is a read-only follower that knows no leader; try again later."
                    .to_owned();
            }
        };
        format!(
            "This follower refers writes to {url}, {problem}; set reads.voters_url on the \
             followers to a URL that leads only to voters."
        )
    }
}

fn is_server_url(text: &str) -> bool {
    !text.contains(['@', '?', '#']) && Url::parse(text).is_ok_and(|url| url.scheme() == "https")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn referral(status: u16, leader: Option<&str>, body: &str) -> Option<Referral> {
        let mut headers = HeaderMap::new();
        if let Some(leader) = leader {
            headers.insert(LEADER, leader.parse().unwrap());
        }
        Referral::read(StatusCode::from_u16(status).unwrap(), &headers, body.as_bytes())
    }

    #[test]
    fn only_a_refused_write_is_a_referral() {
        for status in [405, 503] {
            let expected = Referral::To("https://n1".to_owned());
            assert_eq!(referral(status, Some("https://n1/"), ""), Some(expected));
            assert_eq!(referral(status, None, r#"{"error":{"code":"other"}}"#), None);
        }
        assert_eq!(referral(201, Some("https://n1"), ""), None);
        assert_eq!(referral(405, None, r#"{"error":{"code":405}}"#), Some(Referral::NoLeader));
    }

    #[test]
    fn only_plain_https_urls_are_followed() {
        for url in ["http://n1", "n1", "", "https://a:b@n1", "https://n1/?", "https://n1/#"] {
            assert_eq!(referral(405, Some(url), ""), Some(Referral::InvalidUrl(url.to_owned())));
        }
    }
}
