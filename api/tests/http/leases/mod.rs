//! The rules of leases. There is no database: the tests take the leader's steps.

mod fixture;
mod issuing;
mod managing;
mod policy;
mod static_credentials;
