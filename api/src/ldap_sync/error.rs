//! Why a run of LDAP Sync failed.

use conclave_api_core::error::ApiError;
use conclave_domain::types::id::ResourceId;
use conclave_outbound::ldap::client::DirectoryError;

/// Why a run failed.
#[derive(Debug)]
pub(crate) enum LdapSyncError {
    /// The profile does not exist.
    ProfileNotFound,
    /// The profile or the generated policy is not valid.
    Invalid(String),
    /// The request to the directory failed.
    Directory(DirectoryError),
    /// The run would remove more than the guard allows.
    GuardExceeded(String),
    /// Any other error of the API.
    Refused(ApiError),
}

impl LdapSyncError {
    pub(crate) fn into_refusal(self, webservice: &ResourceId) -> ApiError {
        match self {
            Self::ProfileNotFound => ApiError::not_found(webservice),
            Self::Invalid(text) => ApiError::Unprocessable(text),
            Self::Directory(DirectoryError { reason: why, is_timeout: is_slow, .. }) => {
                ApiError::Directory { is_slow, message: format!("LDAP directory error: {why}") }
            }
            Self::GuardExceeded(text) => ApiError::ConfirmationRequired(text),
            Self::Refused(refusal) => refusal,
        }
    }
}

impl From<ApiError> for LdapSyncError {
    fn from(refusal: ApiError) -> Self {
        Self::Refused(refusal)
    }
}
