//! Search filters: compaction keeps a filter valid, and no login changes the structure of a template.

use conclave_outbound::ldap::client::{
    compact_filter, is_valid_filter, login_filter, validate_login_attribute, validate_template,
};

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "ldap_filter",
    seeds: || seeds::lines(include_str!("../../seeds/ldap_filters.txt")),
    dictionary: include_str!("../../dictionaries/ldap_filter.json"),
    check,
    memory_bytes_max: 1 << 20,
};

/// A longer login would make the filter grow with the square of the input.
const LOGIN_CHARS_MAX: usize = 64;

/// The input is a template, followed by `#` and a login.
fn check(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let (written, login) = text.split_once('#').unwrap_or((text, ""));
    let login: String = login.chars().take(LOGIN_CHARS_MAX).collect();
    let template = compact_filter(written);
    assert_eq!(compact_filter(&template), template);
    assert!(is_valid_filter(&template) || !is_valid_filter(written), "{template}");
    if validate_template(&template, true).is_some() {
        return false;
    }
    let structure = |text: &str| text.matches(['(', ')', '*']).collect::<String>();
    assert_eq!(structure(&login_filter(&template, &login)), structure(&template));
    if validate_login_attribute(&template, &login).is_none() {
        assert!(is_valid_filter(&format!("({login}=x)")), "{login}");
    }
    true
}
