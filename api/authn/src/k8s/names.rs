//! Validates Kubernetes names, labels and selectors. Pure.

/// Longest name of an object.
const NAME_BYTES_MAX: usize = 253;
/// Longest DNS label, label value, or last part of a label key.
const LABEL_BYTES_MAX: usize = 63;

/// Whether a text is a valid object name: DNS labels separated by dots.
pub(super) fn is_object_name(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && text.split('.').all(has_dns_label_form)
}

/// Whether a text is a valid name of a namespace or container.
pub(super) fn is_dns_label(text: &str) -> bool {
    text.len() <= LABEL_BYTES_MAX && has_dns_label_form(text)
}

fn has_dns_label_form(text: &str) -> bool {
    let is_edge = |byte: Option<&u8>| {
        byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    let bytes = text.as_bytes();
    is_edge(bytes.first())
        && is_edge(bytes.last())
        && bytes.iter().all(|&b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
}

/// Parses a label selector: `key=value` or `key==value`, separated by commas. Other operators of
/// Kubernetes are not supported.
pub(super) fn parse_selector(text: &str) -> Option<Vec<(String, String)>> {
    let mut required = Vec::new();
    for term in text.split(',') {
        let (key, value) = term.split_once("==").or_else(|| term.split_once('='))?;
        let (key, value) = (key.trim(), value.trim());
        if !is_label_key(key) || !is_label_value(value) {
            return None;
        }
        required.push((key.to_owned(), value.to_owned()));
    }
    Some(required)
}

fn is_label_key(text: &str) -> bool {
    match text.split_once('/') {
        Some((domain, name)) => is_object_name(domain) && is_label_value(name),
        None => is_label_value(text),
    }
}

fn is_label_value(text: &str) -> bool {
    let is_edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    bytes.len() <= LABEL_BYTES_MAX
        && is_edge(bytes.first())
        && is_edge(bytes.last())
        && bytes.iter().all(|&byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kubernetes_names_are_valid() {
        for good in ["web", "web-0", "a.b-c.d1", "0"] {
            assert!(is_object_name(good), "{good}");
        }
        let long = "a".repeat(254);
        for bad in ["", ".", "..", "a..b", "-a", "a-", "A", "a/b", "a%2fb", "a b", "a\n", &long] {
            assert!(!is_object_name(bad), "{bad}");
        }
        assert!(
            is_dns_label("kube-system")
                && !is_dns_label("kube.system")
                && !is_dns_label(&long[..64])
        );
    }

    #[test]
    fn only_equality_selectors_are_parsed() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(parse_selector("a=b"), Some(vec![pair("a", "b")]));
        assert_eq!(
            parse_selector("team==shop, example.com/env = prod"),
            Some(vec![pair("team", "shop"), pair("example.com/env", "prod")])
        );
        for bad in [
            "",
            " ",
            "a",
            "a!=b",
            "a in (b,c)",
            "a notin (b)",
            "!a",
            "a=b,",
            ",a=b",
            "=b",
            "a=",
            "a===b",
            "a=b c",
            "a=b/c",
            "/a=b",
            "a>1",
            "a=b=c",
        ] {
            assert_eq!(parse_selector(bad), None, "{bad}");
        }
    }
}
