//! What handlers use of one request: its context, who may do what, from which view it reads, and how it
//! proposes commands.

pub mod authorize;
pub mod body_params;
pub mod budget;
pub mod client_address;
pub mod consistency;
pub mod context;
pub mod credential;
mod deferred_barrier;
mod edge_refusal;
pub mod id;
pub mod ignored;
pub mod propose;
pub mod referral;
pub mod repetition;
pub mod response;
pub mod route_info;
pub mod run_to_end;
pub mod secret_value;
pub mod signing;
