//! The targets, one in each file.

mod backup;
mod body;
mod command;
mod edge_frame;
mod id;
mod jws;
mod peer_message;
mod policy;
mod secret_file;
mod token;
mod url;

use crate::target::Target;

/// All targets.
pub static TARGETS: [Target; 11] = [
    policy::TARGET,
    id::TARGET,
    url::TARGET,
    body::TARGET,
    secret_file::TARGET,
    token::TARGET,
    jws::TARGET,
    peer_message::TARGET,
    edge_frame::TARGET,
    command::TARGET,
    backup::TARGET,
];
