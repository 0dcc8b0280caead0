//! An authenticator that the user `it` configures, and what that lets `it` do as other users.

mod approvals;
mod consent;
mod exceptions;
mod fixture;
