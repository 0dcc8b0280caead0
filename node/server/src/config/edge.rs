//! The section `[edge]`, which makes a node an edge.

use std::path::PathBuf;

use super::checker::Checker;
use super::declaration::section;
use super::error::invalid;
use super::files::check_certificates;
use super::given::{flag, path, url};

/// The other sections and settings that apply to an edge. A name that ends with `.` or `_` is a prefix.
const APPLICABLE: [&str; 17] = [
    "edge.",
    "log.",
    "node.",
    "unseal",
    "unseal.",
    "api.authenticators",
    "api.health_listen",
    "api.listen",
    "api.outbound_",
    "api.proxy_protocol_",
    "api.trusted_proxies",
    "api.url",
    "api.waiting_per_client_max",
    "audit.durability",
    "reads.max_staleness_s",
    "reads.unhealthy_after_s",
    "reads.voters_url",
];

section! {
    /// This section makes the node an edge, which is not a member and holds only its own secrets. `conclave edge join`
    /// writes it. An edge accepts only the settings that apply to it, and needs a restart to change them.
    EdgeConfig = "edge", Optional {
        /// The HTTPS URLs of members or of their load balancer. The edge tries them in this order. This setting is
        /// required.
        cluster_urls: Vec<String> = "cluster_urls".example(["https://conclave.example.com"]), |it| it.list(url);

        /// If true, the edge also tries the URLs of the current voters, which it learns from the cluster.
        discovers_members: bool = "discover_members".default(true), flag;

        /// A PEM file with CA certificates to trust in addition to the cluster's roots, such as that of a load balancer
        /// that terminates TLS. Anyone who holds the key of such a certificate can read and change the edge's part.
        ca_file: Option<PathBuf> = "ca_file".default(""), |it| it.optional(path);
    }
}

pub(super) fn read_edge(checker: &mut Checker<'_>) -> Option<EdgeConfig> {
    let applies = |key: &&str| {
        APPLICABLE.iter().any(|one| key == one || one.ends_with(['.', '_']) && key.starts_with(one))
    };
    let others: Vec<_> = checker.sources.file.keys().copied().filter(|key| !applies(key)).collect();
    for key in others {
        checker.refuse(invalid(key, "…", "remove it, because it does not apply to an edge"));
    }
    let edge = EdgeConfig::read(checker)?;
    if edge.cluster_urls.is_empty() && !checker.has_error("edge.cluster_urls") {
        let fix =
            "specify the URL of at least one member, such as \"https://conclave.example.com\"";
        checker.refuse(invalid("edge.cluster_urls", "[]", fix));
    }
    if let Some(file) = edge.ca_file.as_ref().filter(|_| checker.purpose.reads_files()) {
        checker.check(check_certificates("edge.ca_file", file));
    }
    Some(edge)
}
