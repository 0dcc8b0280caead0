//! `/acme/{account}/{ca}/{profile}/…`: certificates by ACME (RFC 8555, 8737, 9773). An account has the
//! rights of the host that its binding names.

pub(crate) mod accounts;
pub(crate) mod authorizations;
pub(crate) mod bindings;
pub(crate) mod certificates;
pub(crate) mod directory;
mod documents;
pub(crate) mod finalize;
mod grants;
pub(crate) mod inventory;
pub(crate) mod orders;
pub(crate) mod renewal;
pub(crate) mod signed;
