//! The CAs that policy declares. [`spec`] reads the policy, [`material`] and [`outside`] create keys and
//! certificates for it, and [`keys`] keeps each CA's key in line with it. [`declarations`] issues the
//! certificates that policies declare, and [`tokens`] signs JWT-SVIDs.

pub(crate) mod declarations;
pub(crate) mod keys;
pub(super) mod material;
pub(super) mod outside;
pub(crate) mod spec;
pub(crate) mod tokens;
