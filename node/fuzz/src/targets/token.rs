//! Access tokens: a changed token is refused or has the claims that were signed, and claims round-trip.

use std::net::Ipv4Addr;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use conclave_api::parsers::Claims;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Timestamp;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "token",
    seeds,
    dictionary: include_str!("../../dictionaries/token.json"),
    check,
    memory_bytes_max: 1 << 20,
};

const SIGNED_HEADERS: &str = include_str!("../../seeds/signed_tokens.txt");
/// A time at which the signed tokens are valid.
const NOW: Timestamp = Timestamp(1_700_000_001_000);

static KEY: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let lines = seeds::lines(include_str!("../../seeds/token_key.txt"));
    STANDARD.decode(&lines[0]).expect("the key is in base64")
});

static SIGNED_CLAIMS: LazyLock<Vec<Claims>> = LazyLock::new(|| {
    let headers = seeds::lines(SIGNED_HEADERS);
    headers.iter().map(|header| verify(header).expect("a signed token is valid")).collect()
});

fn seeds() -> Vec<Vec<u8>> {
    let envelopes = SIGNED_HEADERS.lines().filter_map(|header| {
        STANDARD.decode(header.strip_prefix("Token token=\"")?.strip_suffix('"')?).ok()
    });
    let files = [
        SIGNED_HEADERS,
        include_str!("../../seeds/tokens.txt"),
        include_str!("../../seeds/claims.txt"),
    ];
    files.into_iter().flat_map(seeds::lines).chain(envelopes).collect()
}

/// Reads the input as a header, as the envelope in one, and as a payload.
fn check(input: &[u8]) -> bool {
    if let Some(claims) = Claims::parse(input, account()) {
        let payload = claims.payload();
        let encoded = STANDARD.encode(&payload);
        assert!(!encoded.contains(['+', '/', '=']), "clients cannot decode {encoded}");
        assert_eq!(Claims::parse(&payload, account()), Some(claims));
    }
    let wrapped = format!("Token token=\"{}\"", STANDARD.encode(input));
    let Some(claims) = verify(input).or_else(|| verify(wrapped.as_bytes())) else { return false };
    assert!(SIGNED_CLAIMS.contains(&claims), "nobody has signed {claims:?}");
    true
}

fn account() -> AccountName {
    AccountName::new("demo").expect("a valid name")
}

fn verify(header: &[u8]) -> Option<Claims> {
    Claims::verify(header, account(), &KEY, NOW, Ipv4Addr::LOCALHOST.into())
}
