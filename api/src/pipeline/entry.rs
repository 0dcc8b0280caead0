//! How a request has reached its route.

use conclave_api_core::request::route_info::Auth;

use crate::protocols::protocol::{Protocol, Route};

/// What the router has found out about a request.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) route: &'static Route,
    /// The credential that the request needs.
    pub(crate) auth: Auth,
    /// The protocol that finds the credential: that of the route, unless another has mounted it.
    pub(crate) protocol: &'static dyn Protocol,
    /// The length of path and query.
    pub(crate) uri_bytes: usize,
}
