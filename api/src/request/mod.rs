//! What handlers use of one request: its context, who may do what, from which view it reads, and how it
//! proposes commands.

pub(crate) mod authorize;
pub(crate) mod body_params;
pub(crate) mod budget;
pub(crate) mod client_address;
pub(crate) mod consistency;
pub(crate) mod context;
pub(crate) mod credential;
pub(crate) mod id;
pub(crate) mod ignored;
pub(crate) mod propose;
pub(crate) mod response;
pub mod route_info;
pub(crate) mod run_to_end;
pub(crate) mod secret_value;
pub(crate) mod signing;
