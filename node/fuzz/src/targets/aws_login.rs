//! Vault's AWS login: a signed request is sent only to the endpoint in its URL, and only if that belongs to STS.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use conclave_api::parsers::aws_login_destination;
use conclave_domain::types::time::Timestamp;
use serde_json::{Map, Value};

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "aws_login",
    seeds: || seeds::lines(include_str!("../../seeds/aws_logins.txt")),
    dictionary: include_str!("../../dictionaries/aws_login.json"),
    check,
    memory_bytes_max: 1 << 20,
};

/// A minute after the seeds were signed.
const NOW: Timestamp = Timestamp(1_800_000_060_000);
const DOMAINS: [&str; 9] = [
    "amazonaws.com",
    "amazonaws.com.cn",
    "amazonaws.eu",
    "api.amazonwebservices.com.cn",
    "api.aws",
    "c2s.ic.gov",
    "cloud.adc-e.uk",
    "csp.hci.ic.gov",
    "sc2s.sgov.gov",
];

/// The input is a URL, a space and the headers. It is encoded here, because random changes of base64 rarely decode.
fn check(input: &[u8]) -> bool {
    let Some((url, headers)) = str::from_utf8(input).ok().and_then(|text| text.split_once(' '))
    else {
        return false;
    };
    let encoded = |text: &str| Value::from(BASE64_STANDARD.encode(text));
    let forms = [Some(encoded(headers)), Some(headers.into()), serde_json::from_str(headers).ok()];
    let hosts = forms.into_iter().flatten().filter_map(|headers| {
        let fields = [
            ("iam_http_request_method", "POST".into()),
            ("iam_request_url", encoded(url)),
            ("iam_request_body", encoded("Action=GetCallerIdentity&Version=2011-06-15")),
            ("iam_request_headers", headers),
        ];
        let fields = Map::from_iter(fields.map(|(name, value)| (name.to_owned(), value)));
        aws_login_destination(fields, NOW)
    });
    let hosts: Vec<_> = hosts.collect();
    for host in &hosts {
        assert_eq!(url.trim_end_matches('/'), format!("https://{host}"));
        assert!(is_sts(host), "{host} is not an endpoint of STS");
    }
    !hosts.is_empty()
}

fn is_sts(host: &str) -> bool {
    match host.splitn(3, '.').collect::<Vec<_>>()[..] {
        ["sts", "amazonaws", "com"] => true,
        ["sts" | "sts-fips", region, domain] => {
            region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && DOMAINS.contains(&domain)
        }
        _ => false,
    }
}
