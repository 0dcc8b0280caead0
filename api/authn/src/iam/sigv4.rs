//! Parses requests to the AWS Security Token Service (STS) that a client has signed (Signature
//! Version 4) and sends as a JSON object of headers. Pure.
//!
//! STS verifies the signature. This module makes sure that only this one request is sent, and only
//! to STS.

use std::fmt;

use conclave_domain::types::time::Timestamp;
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, USER_AGENT};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use time::{Date, Month, PrimitiveDateTime, Time};
use zeroize::Zeroizing;

/// Headers that may always be signed.
const DEFAULT_SIGNED_HEADERS: [&str; 4] =
    ["host", "x-amz-content-sha256", "x-amz-date", "x-amz-security-token"];
/// Headers that policy can never allow: they belong to the connection or affect the response.
const FORBIDDEN_HEADERS: [&str; 15] = [
    "accept",
    "accept-encoding",
    "authorization",
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "range",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "user-agent",
];
/// Further headers that Vault's clients sign in a POST request.
pub(super) const POST_SIGNED_HEADERS: [HeaderName; 6] = [
    HeaderName::from_static("amz-sdk-invocation-id"),
    HeaderName::from_static("amz-sdk-request"),
    CONTENT_LENGTH,
    CONTENT_TYPE,
    USER_AGENT,
    HeaderName::from_static("x-amz-user-agent"),
];
/// Names the server that a request is meant for, so that no other server can replay it there.
pub(super) const SERVER_ID: HeaderName = HeaderName::from_static("x-vault-aws-iam-server-id");
/// Limit of headers.
const HEADERS_MAX: usize = 32;
/// How old a signature may be, in milliseconds; the same limit as at STS.
const AGE_MAX_MS: i64 = 15 * 60 * 1000;
/// How far the client's clock may be ahead, in milliseconds.
const CLOCK_SKEW_MAX_MS: i64 = 5 * 60 * 1000;
/// The region that is signed for the endpoint without a region.
const GLOBAL_REGION: &str = "us-east-1";
/// Regions with a separate FIPS endpoint. In GovCloud, the usual endpoints are FIPS endpoints.
const FIPS_REGIONS: [&str; 4] = ["us-east-1", "us-east-2", "us-west-1", "us-west-2"];
/// Regions in China, whose endpoints have a domain of their own.
const CHINA_REGIONS: [&str; 2] = ["cn-north-1", "cn-northwest-1"];

/// Endpoint domains, region prefixes and partitions, except for the two above.
const PARTITIONS: [(&str, &str, &str); 6] = [
    (".amazonaws.eu", "eusc-de-", "aws-eusc"),
    (".amazonaws.com", "us-gov-", "aws-us-gov"),
    (".c2s.ic.gov", "us-iso-", "aws-iso"),
    (".sc2s.sgov.gov", "us-isob-", "aws-iso-b"),
    (".cloud.adc-e.uk", "eu-isoe-", "aws-iso-e"),
    (".csp.hci.ic.gov", "us-isof-", "aws-iso-f"),
];

/// Marks a login whose client has signed a POST request instead of a GET request, and holds its body.
#[derive(Debug, Clone, Copy)]
pub struct SignedPost(pub(super) &'static str);

impl SignedPost {
    /// `None` if the body asks STS for anything but the caller's identity.
    pub fn new(body: &str) -> Option<Self> {
        [
            "Action=GetCallerIdentity&Version=2011-06-15",
            "Version=2011-06-15&Action=GetCallerIdentity",
        ]
        .into_iter()
        .find(|known| *known == body)
        .map(Self)
    }
}

/// A validated request, as it is sent to STS.
#[derive(Debug)]
pub(super) struct SignedRequest {
    /// The endpoint that it was signed for.
    pub(crate) host: String,
    /// The partition of that endpoint, as in ARNs.
    pub(crate) partition: &'static str,
    /// The headers that were signed, and the signature.
    pub(crate) headers: HeaderMap,
}

impl SignedRequest {
    /// Parses a JSON object of headers. `extra` are further headers that may be signed.
    pub(crate) fn parse(
        body: &[u8],
        extra: &[HeaderName],
        now: Timestamp,
    ) -> Result<Self, &'static str> {
        let HeaderFields(fields) = serde_json::from_slice(body)
            .map_err(|_| "expected a JSON object with string values")?;
        let find = |name: &str| {
            let mut found = fields.iter().filter(|(known, _)| known == name);
            match (found.next(), found.next()) {
                (Some((_, value)), None) => Ok(Some(value.as_str())),
                (None, _) => Ok(None),
                (Some(_), Some(_)) => Err("a header is repeated"),
            }
        };
        let authorization = find("authorization")?.ok_or("authorization is missing")?;
        let signed = SigV4Authorization::parse(authorization)?;
        let mut headers = HeaderMap::new();
        for name in &signed.headers {
            if !DEFAULT_SIGNED_HEADERS.contains(name) && !extra.iter().any(|known| known == name) {
                return Err("the signature includes a header that is not allowed");
            }
            let value = find(name)?.ok_or("a signed header is missing")?;
            let header = HeaderName::from_bytes(name.as_bytes())
                .map_err(|_| "a header name is not valid")?;
            if headers.insert(header, header_value(value)?).is_some() {
                return Err("a header is signed twice");
            }
        }
        let is_signed = |name| signed.headers.contains(&name);
        if !is_signed("host") || !is_signed("x-amz-date") {
            return Err("host and x-amz-date must be signed");
        }
        if find("x-amz-security-token")?.is_some() && !is_signed("x-amz-security-token") {
            return Err("x-amz-security-token must be signed");
        }
        let host = find("host")?.unwrap_or_default();
        let (region, partition) = parse_endpoint(host).ok_or("host is not an STS endpoint")?;
        if region != signed.region {
            return Err("the signature's region does not match the host header");
        }
        let date = find("x-amz-date")?.unwrap_or_default();
        let at = parse_amz_date(date).ok_or("x-amz-date is not a valid time")?;
        if !date.starts_with(signed.date) {
            return Err("the signature's date does not match x-amz-date");
        }
        if at < now.0 - AGE_MAX_MS {
            return Err("x-amz-date is more than 15 minutes in the past");
        }
        if at > now.0 + CLOCK_SKEW_MAX_MS {
            return Err("x-amz-date is in the future");
        }
        headers.insert(http::header::AUTHORIZATION, header_value(authorization)?);
        Ok(Self { host: host.to_owned(), partition, headers })
    }
}

/// The host to which a signed POST request with these headers would be sent, for the fuzz targets.
pub fn destination_of_post(headers: &[u8], now: Timestamp) -> Option<String> {
    SignedRequest::parse(headers, &POST_SIGNED_HEADERS, now).ok().map(|request| request.host)
}

/// Parses the further headers that policy allows clients to sign, separated by semicolons.
pub(crate) fn extra_headers(list: &str) -> Result<Vec<HeaderName>, String> {
    let names = list.split(';').map(str::trim).filter(|name| !name.is_empty());
    names
        .map(|name| {
            let header = HeaderName::try_from(name).ok();
            header
                .filter(|header| !FORBIDDEN_HEADERS.contains(&header.as_str()))
                .ok_or_else(|| format!("{name:?} is not allowed as a signed header"))
        })
        .collect()
}

fn header_value(text: &str) -> Result<HeaderValue, &'static str> {
    // Signed headers must be printable ASCII.
    let is_plain = text.bytes().all(|byte| matches!(byte, b' '..=b'~')) && text.trim() == text;
    let value = HeaderValue::try_from(text).ok().filter(|_| is_plain && !text.is_empty());
    let mut value = value.ok_or("a header is empty or has invalid characters")?;
    value.set_sensitive(true);
    Ok(value)
}

/// The parts of the `Authorization` header.
struct SigV4Authorization<'a> {
    /// The date, as `20260131`.
    date: &'a str,
    region: &'a str,
    headers: Vec<&'a str>,
}

impl<'a> SigV4Authorization<'a> {
    fn parse(text: &'a str) -> Result<Self, &'static str> {
        let invalid = "authorization is not in Signature Version 4 format";
        let rest = text.strip_prefix("AWS4-HMAC-SHA256 ").ok_or(invalid)?;
        let (mut credential, mut headers, mut signature) = (None, None, None);
        for part in rest.split(',') {
            let (name, value) = part.trim().split_once('=').ok_or(invalid)?;
            let field = match name {
                "Credential" => &mut credential,
                "SignedHeaders" => &mut headers,
                "Signature" => &mut signature,
                _ => return Err(invalid),
            };
            if field.replace(value).is_some() {
                return Err(invalid);
            }
        }
        let (Some(credential), Some(headers), Some(signature)) = (credential, headers, signature)
        else {
            return Err(invalid);
        };
        if signature.len() != 64 || !signature.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(invalid);
        }
        let scope: Vec<&str> = credential.split('/').collect();
        let [key, date, region, "sts", "aws4_request"] = scope[..] else {
            return Err("the signature is for a service other than STS");
        };
        let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_key || date.len() != 8 {
            return Err(invalid);
        }
        Ok(Self { date, region, headers: headers.split(';').collect() })
    }
}

/// The host of a region's STS endpoint; `None` if the text is not a region.
pub fn sts_host(region: &str) -> Option<String> {
    let domains = PARTITIONS.iter().map(|(domain, ..)| *domain).chain([".amazonaws.com.cn"]);
    let mut hosts = domains.map(|domain| format!("sts.{region}{domain}"));
    hosts.find(|host| parse_endpoint(host).is_some_and(|(found, _)| found == region))
}

/// The region and partition of an STS endpoint; `None` for any other host.
pub(super) fn parse_endpoint(host: &str) -> Option<(&str, &'static str)> {
    if host == "sts.amazonaws.com" {
        return Some((GLOBAL_REGION, "aws"));
    }
    let (service, rest) = host.split_once('.')?;
    let (region, domain) = rest.split_at(rest.find('.')?);
    // Dual-stack endpoints have the same regions as the others.
    let domain = match domain {
        ".api.aws" => ".amazonaws.com",
        ".api.amazonwebservices.com.cn" => ".amazonaws.com.cn",
        other => other,
    };
    match (service, domain) {
        ("sts-fips", ".amazonaws.com") => {
            return FIPS_REGIONS.contains(&region).then_some((region, "aws"));
        }
        ("sts", ".amazonaws.com.cn") => {
            return CHINA_REGIONS.contains(&region).then_some((region, "aws-cn"));
        }
        ("sts", _) => {}
        _ => return None,
    }
    for (known, start, partition) in PARTITIONS {
        if domain == known && region.starts_with(start) {
            return is_region(region).then_some((region, partition));
        }
    }
    let is_elsewhere = ["cn-", "eusc-"].iter().any(|start| region.starts_with(start))
        || region.split('-').any(|word| word.starts_with("iso"));
    (domain == ".amazonaws.com" && is_region(region) && !is_elsewhere).then_some((region, "aws"))
}

/// Whether a text looks like a region: `eu-central-1`, `us-gov-west-1`. New ones appear each year.
fn is_region(text: &str) -> bool {
    let Some((words, number)) = text.rsplit_once('-') else { return false };
    let is_word = |word: &str| {
        (2..=16).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_lowercase())
    };
    (1..=2).contains(&number.len())
        && number.bytes().all(|byte| byte.is_ascii_digit())
        && (2..=4).contains(&words.split('-').count())
        && words.split('-').all(is_word)
}

/// Milliseconds of `20260131T235959Z`.
fn parse_amz_date(text: &str) -> Option<i64> {
    let is_form = text.len() == 16
        && text.bytes().enumerate().all(|(at, byte)| match at {
            8 => byte == b'T',
            15 => byte == b'Z',
            _ => byte.is_ascii_digit(),
        });
    if !is_form {
        return None;
    }
    let number = |from: usize, to: usize| text[from..to].parse::<u8>().ok();
    let month = Month::try_from(number(4, 6)?).ok()?;
    let date = Date::from_calendar_date(text[..4].parse().ok()?, month, number(6, 8)?).ok()?;
    let time = Time::from_hms(number(9, 11)?, number(11, 13)?, number(13, 15)?).ok()?;
    let seconds = PrimitiveDateTime::new(date, time).assume_utc().unix_timestamp();
    seconds.checked_mul(1000)
}

/// The account and role in `arn:aws:sts::ACCOUNT:assumed-role/ROLE/SESSION`, if it is in the given
/// partition. The client chooses the session name, so it proves nothing.
pub(crate) fn assumed_role<'a>(arn: &'a str, partition: &str) -> Option<(&'a str, &'a str)> {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    let ["arn", named, "sts", "", account, resource] = parts[..] else { return None };
    if named != partition {
        return None;
    }
    let (role, session) = resource.strip_prefix("assumed-role/")?.split_once('/')?;
    let is_whole = !session.is_empty() && !session.contains('/');
    (is_whole && is_account_id(account) && is_role_name(role)).then_some((account, role))
}

/// Whether a text is an AWS account id.
pub(crate) fn is_account_id(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a text is a valid role name.
pub(crate) fn is_role_name(text: &str) -> bool {
    let is_one = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
    (1..=64).contains(&text.len()) && text.bytes().all(is_one)
}

/// A JSON object of strings with all its fields. In serde's maps the last of two equal names would
/// win. Names are in lower case.
struct HeaderFields(Vec<(String, Zeroizing<String>)>);

impl<'de> Deserialize<'de> for HeaderFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct FieldsVisitor;
        impl<'de> Visitor<'de> for FieldsVisitor {
            type Value = HeaderFields;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object of strings")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<HeaderFields, A::Error> {
                let mut fields = Vec::new();
                while let Some((name, value)) = map.next_entry::<String, String>()? {
                    if fields.len() == HEADERS_MAX {
                        return Err(serde::de::Error::custom("too many headers"));
                    }
                    fields.push((name.to_ascii_lowercase(), Zeroizing::new(value)));
                }
                Ok(HeaderFields(fields))
            }
        }
        deserializer.deserialize_map(FieldsVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sts_endpoints_are_accepted() {
        for (host, region, partition) in [
            ("sts.amazonaws.com", "us-east-1", "aws"),
            ("sts.us-east-1.amazonaws.com", "us-east-1", "aws"),
            ("sts.ap-southeast-2.amazonaws.com", "ap-southeast-2", "aws"),
            ("sts.mx-central-1.amazonaws.com", "mx-central-1", "aws"),
            ("sts.us-gov-west-1.amazonaws.com", "us-gov-west-1", "aws-us-gov"),
            ("sts.us-gov-east-1.amazonaws.com", "us-gov-east-1", "aws-us-gov"),
            ("sts-fips.us-east-1.amazonaws.com", "us-east-1", "aws"),
            ("sts-fips.us-east-2.amazonaws.com", "us-east-2", "aws"),
            ("sts-fips.us-west-1.amazonaws.com", "us-west-1", "aws"),
            ("sts-fips.us-west-2.amazonaws.com", "us-west-2", "aws"),
            ("sts.cn-north-1.amazonaws.com.cn", "cn-north-1", "aws-cn"),
            ("sts.cn-northwest-1.amazonaws.com.cn", "cn-northwest-1", "aws-cn"),
            ("sts.eu-central-1.api.aws", "eu-central-1", "aws"),
            ("sts.us-gov-west-1.api.aws", "us-gov-west-1", "aws-us-gov"),
            ("sts-fips.us-east-1.api.aws", "us-east-1", "aws"),
            ("sts.cn-north-1.api.amazonwebservices.com.cn", "cn-north-1", "aws-cn"),
            ("sts.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1", "aws-eusc"),
            ("sts.us-iso-east-1.c2s.ic.gov", "us-iso-east-1", "aws-iso"),
            ("sts.us-isob-west-1.sc2s.sgov.gov", "us-isob-west-1", "aws-iso-b"),
            ("sts.eu-isoe-west-1.cloud.adc-e.uk", "eu-isoe-west-1", "aws-iso-e"),
            ("sts.us-isof-south-1.csp.hci.ic.gov", "us-isof-south-1", "aws-iso-f"),
        ] {
            assert_eq!(parse_endpoint(host), Some((region, partition)), "{host}");
        }
        for host in [
            "",
            "localhost",
            "169.254.169.254",
            "amazonaws.com",
            "iam.amazonaws.com",
            "sts.amazonaws.com.evil.example",
            "sts.amazonaws.com@evil.example",
            "sts.amazonaws.com:443",
            "sts.amazonaws.com.",
            "sts.amazonaws.com/",
            "STS.amazonaws.com",
            "sts.evil.amazonaws.com",
            "sts.s3.amazonaws.com",
            "sts.evil-bucket.s3.amazonaws.com",
            "sts.a-b-1.s3.amazonaws.com",
            "sts..amazonaws.com",
            "sts.api.aws",
            "sts.cn-north-1.api.aws",
            "sts.us-east-1.on.aws",
            "sts.us-east-1.api.aws.evil.example",
            "lambda.us-east-1.api.aws",
            "sts.us-east-1.amazonaws.com.cn",
            "sts.us-east-1#.amazonaws.com",
            "sts.us-east-1/.amazonaws.com",
            "sts.us-east-.amazonaws.com",
            "sts.us-east-100.amazonaws.com",
            "sts.us-1.amazonaws.com",
            "sts.us-east-1-.amazonaws.com",
            "sts.-us-east-1.amazonaws.com",
            "evil.example?sts.us-east-1.amazonaws.com",
            "xsts.us-east-1.amazonaws.com",
            " sts.us-east-1.amazonaws.com",
            "sts-fips.amazonaws.com",
            "sts-fips.eu-central-1.amazonaws.com",
            "sts-fips.us-east-3.amazonaws.com",
            "sts-fips.us-gov-west-1.amazonaws.com",
            "sts-fips.us-east-1.amazonaws.com.evil.example",
            "sts-fips.us-east-1.amazonaws.com.cn",
            "sts-fips-us-east-1.amazonaws.com",
            "sts.fips.us-east-1.amazonaws.com",
            "stsfips.us-east-1.amazonaws.com",
            "fips-sts.us-east-1.amazonaws.com",
            "sts-fips..amazonaws.com",
            "STS-FIPS.us-east-1.amazonaws.com",
            "sts.amazonaws.com.cn",
            "sts.cn-north-1.amazonaws.com",
            "sts.cn-northwest-1.amazonaws.com",
            "sts.cn-north-2.amazonaws.com.cn",
            "sts.cn-evil-1.amazonaws.com.cn",
            "sts-fips.cn-north-1.amazonaws.com.cn",
            "sts.cn-north-1.amazonaws.com.cn.evil.example",
            "sts.cn-north-1.amazonaws.com.cn:443",
            "sts.cn-north-1.amazonaws.com.cn.",
            "sts.cn-north-1.amazonaws.cn",
            "sts.cn-north-1.amazonaws.com.co",
            "sts.cn-north-1.amazonaws.com-cn",
            "sts.cn-north-1.s3.amazonaws.com.cn",
            "cn-north-1.amazonaws.com.cn",
            "amazonaws.com.cn",
            "xsts.cn-north-1.amazonaws.com.cn",
            "sts.us-iso-east-1.amazonaws.com",
            "sts.us-isob-east-1.amazonaws.com",
            "sts.eusc-de-east-1.amazonaws.com",
            "sts.eu-central-1.amazonaws.eu",
            "sts.amazonaws.eu",
        ] {
            assert_eq!(parse_endpoint(host), None, "{host}");
        }
    }

    #[test]
    fn only_assumed_role_arns_are_parsed() {
        let role = "arn:aws:sts::123456789012:assumed-role/web/i-0123";
        let web = Some(("123456789012", "web"));
        assert_eq!(assumed_role(role, "aws"), web);
        assert_eq!(assumed_role(&role.replace("i-0123", "a:b"), "aws"), web);
        for partition in ["aws-cn", "aws-us-gov"] {
            let there = role.replace("arn:aws:", &format!("arn:{partition}:"));
            assert_eq!(assumed_role(&there, partition), web);
            assert_eq!(assumed_role(role, partition), None);
            assert_eq!(assumed_role(&there, "aws"), None);
        }
        for bad in [
            "",
            "arn:aws:iam::123456789012:user/web",
            "arn:aws:iam::123456789012:role/web",
            "arn:aws:iam::123456789012:root",
            "arn:aws:sts::123456789012:federated-user/web",
            "arn:aws:sts::123456789012:assumed-role/web",
            "arn:aws:sts::123456789012:assumed-role/web/",
            "arn:aws:sts::123456789012:assumed-role//x",
            "arn:aws:sts::123456789012:assumed-role/path/web/x",
            "arn:aws:sts::12345678901:assumed-role/web/x",
            "arn:aws:sts:eu-west-1:123456789012:assumed-role/web/x",
            "arn:aws-cn:sts::123456789012:assumed-role/web/x",
            "arn:evil:sts::123456789012:assumed-role/web/x",
            "xarn:aws:sts::123456789012:assumed-role/web/x",
        ] {
            assert_eq!(assumed_role(bad, "aws"), None, "{bad}");
        }
    }

    #[test]
    fn only_basic_iso_dates_are_parsed() {
        assert_eq!(parse_amz_date("20231114T221320Z"), Some(1_700_000_000_000));
        for bad in [
            "",
            "2023-11-14T22:13:20Z",
            "20231114T221320",
            "20231314T221320Z",
            "20230230T000000Z",
            "20231114T251320Z",
            "20231114t221320z",
            "٢٠٢٣١١١٤",
        ] {
            assert_eq!(parse_amz_date(bad), None, "{bad}");
        }
    }

    #[test]
    fn connection_headers_cannot_be_signed() {
        let names = extra_headers("X-Server-Id; x-amz-user-agent;").unwrap();
        assert_eq!(names, ["x-server-id", "x-amz-user-agent"]);
        for bad in ["connection", "Transfer-Encoding", "a b", "x:y", "authorization", "x-é"] {
            assert!(extra_headers(bad).is_err(), "{bad}");
        }
    }
}
