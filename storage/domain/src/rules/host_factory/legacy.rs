//! The privileged annotations of a host below [`crate::model::feature_level::DECLARED_ANNOTATIONS`].

const PRIVILEGED_PREFIXES: [&str; 4] = ["authn-", "authn/", "kubernetes/", "ca/"];

pub(super) fn is_privileged(name: &str) -> bool {
    name != "authn/api-key" && PRIVILEGED_PREFIXES.iter().any(|start| name.starts_with(start))
}
