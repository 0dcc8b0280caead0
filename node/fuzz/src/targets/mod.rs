//! The targets, one in each file.

mod backup;
mod body;
mod command;
mod id;
mod jws;
mod peer_message;
mod policy;
mod secret_file;
mod token;
mod url;

use crate::target::Target;

/// All targets.
pub static TARGETS: [Target; 10] = [
    policy::TARGET,
    id::TARGET,
    url::TARGET,
    body::TARGET,
    secret_file::TARGET,
    token::TARGET,
    jws::TARGET,
    peer_message::TARGET,
    command::TARGET,
    backup::TARGET,
];
