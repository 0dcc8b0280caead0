//! Dynamic secrets for all protocols: database users with leases, and temporary AWS credentials. No handler connects
//! to a database. It commits a change of a lease, and waits until the log shows that the leader has carried it out.

mod aws;
mod aws_request;
mod create;
pub(crate) mod delivery;
mod failure;
mod issue;
pub(crate) mod leases;
mod log;
pub(crate) mod revoke;
pub(crate) mod variable;

pub(crate) use self::issue::{Issued, issue_all, issue_aws, issue_one};
