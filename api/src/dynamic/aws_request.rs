//! Builds the request to STS that the annotations of a dynamic variable describe. Pure.

use conclave_authn::sts_host;
use conclave_domain::model::annotation;
use conclave_domain::model::records::Issuer;
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_outbound::sigv4::encode;
use conclave_policy::dynamic::{AWS_TTL_MIN, AwsMethod};

const DEFAULT_REGION: &str = "us-east-1";
/// Bytes of the digest that ends a shortened name.
const DIGEST_BYTES: usize = 6;

pub(super) struct StsRequest {
    pub(super) method: AwsMethod,
    pub(super) region: String,
    pub(super) host: String,
    pub(super) session_name: String,
    pub(super) ttl: u32,
    /// The body.
    pub(super) form: String,
}

impl StsRequest {
    /// The error says what is wrong with the annotations. As in Conjur, a policy load checks only some of them.
    pub(super) fn new(
        state: &State,
        variable: &ResourceId,
        issuer: &Issuer,
        caller: &RoleId,
        requested_ttl: Option<u32>,
    ) -> Result<Self, String> {
        let annotation = |name| state.annotation(variable, name).map(|row| row.value.as_str());
        let invalid = |name, expected: &str| {
            format!(
                "the annotation '{name}' must be {expected}, got {:?}",
                annotation(name).unwrap_or_default()
            )
        };
        let method = AwsMethod::parse(annotation(annotation::DYNAMIC_METHOD)).ok_or_else(|| {
            invalid(annotation::DYNAMIC_METHOD, "'assume-role' or 'federation-token'")
        })?;
        let region = annotation(annotation::DYNAMIC_REGION)
            .filter(|region| !region.is_empty())
            .unwrap_or(DEFAULT_REGION);
        let host = sts_host(region).ok_or_else(|| {
            invalid(annotation::DYNAMIC_REGION, "an AWS region such as us-east-1")
        })?;
        let ttl = annotation(annotation::DYNAMIC_TTL).map_or(Ok(AWS_TTL_MIN), str::parse);
        let ttl = ttl.map_err(|_| invalid(annotation::DYNAMIC_TTL, "a number of seconds"))?;

        let (action, name_parameter, name_max, ttl_max) = match method {
            AwsMethod::AssumeRole => ("AssumeRole", "RoleSessionName", 64, 43_200),
            AwsMethod::FederationToken => ("GetFederationToken", "Name", 32, 129_600),
        };
        let ttl = ttl.min(issuer.max_ttl).min(ttl_max).min(requested_ttl.unwrap_or(u32::MAX));
        let (session_name, seconds) = (session_name(caller, name_max), ttl.to_string());
        let mut form = vec![
            ("Action", action),
            ("Version", "2011-06-15"),
            (name_parameter, &session_name),
            ("DurationSeconds", &seconds),
        ];
        if method == AwsMethod::AssumeRole {
            let arn = annotation(annotation::DYNAMIC_ROLE_ARN).filter(|arn| !arn.is_empty());
            let missing = "the method 'assume-role' requires the annotation 'dynamic/role-arn'";
            form.push(("RoleArn", arn.ok_or(missing)?));
        }
        form.extend(annotation(annotation::DYNAMIC_INLINE_POLICY).map(|policy| ("Policy", policy)));
        let form: Vec<_> =
            form.iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();
        Ok(Self {
            method,
            region: region.to_owned(),
            host,
            session_name,
            ttl,
            form: form.join("&"),
        })
    }
}

/// The name under which AWS logs what the caller does with the credentials.
fn session_name(caller: &RoleId, length_max: usize) -> String {
    let full = format!("{},{},{}", caller.account(), caller.kind().as_str(), caller.identifier());
    let mut name =
        full.replace(|c: char| !c.is_ascii_alphanumeric() && !"_+=,.@-".contains(c), ".");
    if name.len() > length_max {
        let suffix = format!("-{}", hex(&sha256(full.as_bytes())[..DIGEST_BYTES]));
        name.replace_range(length_max - suffix.len().., &suffix);
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_names_are_valid_and_stay_distinct_when_shortened() {
        let name = |id: &str| session_name(&format!("acme:host:{id}").parse().unwrap(), 32);
        assert_eq!(name("shop/wéb 1@eu"), "acme,host,shop.w.b.1@eu");
        let longest = "x".repeat(22);
        assert_eq!(name(&longest), format!("acme,host,{longest}"));
        let (first, second) = (name(&format!("{longest}1")), name(&format!("{longest}2")));
        assert_eq!((first.len(), second.len()), (32, 32));
        assert_ne!(first, second);
    }

    #[test]
    fn region_can_select_only_an_endpoint_of_aws() {
        assert_eq!(sts_host("eu-west-1").unwrap(), "sts.eu-west-1.amazonaws.com");
        assert_eq!(sts_host("cn-north-1").unwrap(), "sts.cn-north-1.amazonaws.com.cn");
        for region in ["", "eu", "example.com/", "example.com#us-east-1", "s3.us-east-1"] {
            assert_eq!(sts_host(region), None, "{region}");
        }
    }
}
