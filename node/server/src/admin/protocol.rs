//! The responses of operations, under the paths that they have always had.

pub use conclave_api_core::audit::filter::{AuditFilter, ChainPage, HistoryFilter};
pub use conclave_operations::PrivateText;
pub use conclave_operations::audit::AuditResponse;
pub use conclave_operations::results::*;
