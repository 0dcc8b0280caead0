//! How pods form a cluster without an operator. A pod with an empty volume writes a request into a Secret, the
//! leader's pod replaces it with a seed, and the new pod joins and deletes it. Voters and followers have a Secret each,
//! so Kubernetes' access rules decide who may become which.

mod issuer;
mod new_node;
mod seed_secret;
mod siblings;

pub(crate) use issuer::issue_seeds;
pub(crate) use new_node::set_up;
pub(crate) use seed_secret::SeedSecret;
pub(crate) use siblings::Sibling;
