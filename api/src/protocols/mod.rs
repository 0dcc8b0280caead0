//! The protocols that the API speaks, one file each.

mod acme;
mod conjur;
mod conjur_v2;
mod console;
mod consul;
mod edge;
pub(crate) mod operations;
pub(crate) mod protocol;
mod vault;

use conclave_api_core::request::route_info::Auth;

use self::protocol::{Protocol, Route};

/// Every protocol with its routes. The first route that matches a request is used.
pub(crate) static ALL: [(&dyn Protocol, &[Route]); 7] = [
    (conjur::PROTOCOL, conjur::ROUTES),
    (conjur_v2::PROTOCOL, conjur_v2::ROUTES),
    (consul::PROTOCOL, consul::ROUTES),
    (vault::PROTOCOL, vault::ROUTES),
    (acme::PROTOCOL, acme::ROUTES),
    (console::PROTOCOL, console::ROUTES),
    (edge::PROTOCOL, edge::ROUTES),
];

/// The route for a path that no protocol claims, and the credential it needs.
pub(crate) fn default_fallback(path: &str) -> (&'static Route, Auth) {
    (&conjur::UNKNOWN, conjur::auth_of_unknown_path(path))
}
