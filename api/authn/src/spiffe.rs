//! Parses SPIFFE ids and the bundles of trust domains (`SPIFFE_Trust_Domain_and_Bundle.md`). Pure.

use std::time::Duration;

use conclave_api_core::wire::base64;
use conclave_domain::model::pki::names::SpiffeId;
use serde_json::Value;

use super::attempt::Denied;
use super::jwt_verification::KeySet;

/// Limit of CA certificates in one trust domain.
const AUTHORITIES_MAX: usize = 256;
/// Limits for how often a bundle is fetched, whatever it says.
const REFRESH_MIN: Duration = Duration::from_mins(1);
const REFRESH_MAX: Duration = Duration::from_hours(1);

/// The certificates and keys of a trust domain.
pub(crate) struct TrustBundle {
    /// CA certificates for its workloads, in DER.
    pub(crate) authorities: Vec<Vec<u8>>,
    /// Keys of its tokens.
    pub(crate) keys: KeySet,
    /// When to fetch the bundle again, if it says that.
    pub(crate) refresh: Option<Duration>,
}

/// Parses a bundle; keys for unknown uses are left out. A bundle without keys is valid and trusts
/// nobody.
pub(crate) fn parse_bundle(document: &[u8]) -> Result<TrustBundle, &'static str> {
    let document: Value = serde_json::from_slice(document).map_err(|_| "it is not valid JSON")?;
    let keys =
        document.get("keys").and_then(Value::as_array).ok_or("the 'keys' array is missing")?;
    let of_use = |required: &'static str| {
        keys.iter().filter(move |key| key.get("use").and_then(Value::as_str) == Some(required))
    };
    let mut authorities = Vec::new();
    for key in of_use("x509-svid").take(AUTHORITIES_MAX) {
        // X509-SVID, section 6.2: an entry without a certificate is ignored, and so is all but the first.
        let Some(certificate) = key["x5c"][0].as_str() else { continue };
        let certificate = base64::decode_lenient(certificate.as_bytes());
        authorities.push(certificate.ok_or("it contains a certificate that is not valid base64")?);
    }
    let refresh = document.get("spiffe_refresh_hint").and_then(Value::as_u64);
    let refresh = refresh.filter(|seconds| *seconds > 0).map(Duration::from_secs);
    Ok(TrustBundle {
        authorities,
        keys: KeySet::from_keys(of_use("jwt-svid")),
        refresh: refresh.map(|refresh| refresh.clamp(REFRESH_MIN, REFRESH_MAX)),
    })
}

/// The path of a SPIFFE id, which must be in a trust domain.
pub(crate) fn path_in_trust_domain<'a>(id: &'a str, trust_domain: &str) -> Result<&'a str, Denied> {
    let refused = |reason: &'static str| Err(Denied::new(reason));
    match id.strip_prefix("spiffe://").and_then(|rest| rest.split_once('/')) {
        None => refused("CONJ00081E The identity is not a SPIFFE ID"),
        Some((named, _)) if named != trust_domain => {
            refused("CONJ00082E The SPIFFE ID is in another trust domain")
        }
        Some((_, path)) if SpiffeId::parse(id).is_some() => Ok(path),
        Some(_) => refused("CONJ00082E The SPIFFE ID is not valid"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A bundle from SPIRE's server, with a key for a newer use.
    const BUNDLE: &str = r#"{
    "keys": [
        {
            "use": "x509-svid",
            "kty": "EC",
            "crv": "P-256",
            "x": "fK-wKTnKL7KFLM27lqq5DC-bxrVaH6rDV-IcCSEOeL4",
            "y": "wq-g3TQWxYlV51TCPH030yXsRxvujD4hUUaIQrXk4KI",
            "x5c": [
                "MIIB"
            ]
        },
        {
            "use": "jwt-svid",
            "kty": "EC",
            "kid": "KID",
            "crv": "P-256",
            "x": "fK-wKTnKL7KFLM27lqq5DC-bxrVaH6rDV-IcCSEOeL4",
            "y": "wq-g3TQWxYlV51TCPH030yXsRxvujD4hUUaIQrXk4KI"
        },
        {
            "use": "wit-svid",
            "kty": "EC",
            "kid": "OTHER",
            "crv": "P-256",
            "x": "fK-wKTnKL7KFLM27lqq5DC-bxrVaH6rDV-IcCSEOeL4",
            "y": "wq-g3TQWxYlV51TCPH030yXsRxvujD4hUUaIQrXk4KI"
        }
    ],
    "spiffe_sequence": 42,
    "spiffe_refresh_hint": 60
}"#;

    #[test]
    fn bundle_is_parsed_into_authorities_keys_and_refresh_time() {
        let bundle = parse_bundle(BUNDLE.as_bytes()).unwrap();
        assert_eq!(bundle.authorities, [[0x30, 0x82, 0x01]]);
        assert!(bundle.keys.has("KID") && !bundle.keys.has("OTHER"));
        assert_eq!(bundle.refresh, Some(Duration::from_mins(1)));
        let nobody = parse_bundle(br#"{"keys": []}"#).unwrap();
        assert!(nobody.authorities.is_empty() && nobody.refresh.is_none());
        for (hint, refresh) in [(0, None), (1, Some(REFRESH_MIN)), (2_419_200, Some(REFRESH_MAX))] {
            let text = format!(r#"{{"keys": [], "spiffe_refresh_hint": {hint}}}"#);
            assert_eq!(parse_bundle(text.as_bytes()).unwrap().refresh, refresh, "{hint}");
        }
        let odd =
            r#"{"keys": [{"use": "x509-svid"}, {"use": "x509-svid", "x5c": ["MIIB", "MIIC"]}]}"#;
        assert_eq!(parse_bundle(odd.as_bytes()).unwrap().authorities, [[0x30, 0x82, 0x01]]);
        for bad in ["", "{}"] {
            assert!(parse_bundle(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_valid_ids_of_the_trust_domain_are_accepted() {
        assert_eq!(
            path_in_trust_domain("spiffe://example.org/a/b-1", "example.org").unwrap(),
            "a/b-1"
        );
        for bad in [
            "https://example.org/a",
            "spiffe://example.org",
            "spiffe://example.org/",
            "spiffe://example.org/a//b",
            "spiffe://example.org/a/../b",
            "spiffe://example.org/a%2Fb",
            "spiffe://other.example/a",
            "spiffe://Example.org/a",
        ] {
            assert!(path_in_trust_domain(bad, "example.org").is_err(), "{bad}");
        }
    }
}
