//! The parameters, the authorization and the errors of the routes that show the past.

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::time;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::LogIndex;
use http::StatusCode;
use serde_json::json;

use super::journal::{require_journal, unreadable};
use crate::past::{DIFFERENCES_MAX, Moment, Past, PastError};

/// An empty parameter is refused, so that the present is never mistaken for the past.
pub(super) fn moment(call: &RequestContext, name: &str) -> Result<Option<Moment>, ApiError> {
    let parse = |text: &str| {
        let index = text.parse().ok().map(|index| Moment::Index(LogIndex(index)));
        index.or_else(|| time::parse_iso8601(text).map(Moment::Time)).ok_or_else(|| {
            ApiError::InvalidArgument(format!(
                "'{name}' must be an ISO 8601 time or a log index, got {text:?}"
            ))
        })
    };
    call.query.value(name).map(parse).transpose()
}

pub(super) fn describe(moment: Moment) -> String {
    match moment {
        Moment::Index(index) => format!("index {}", index.0),
        Moment::Time(at) => time::milliseconds(at),
    }
}

/// The past of an account, which only its current auditors may see.
pub(super) fn for_auditor<'a>(
    view: &'a View<'a>,
    viewer: Subject<'_>,
    account: &'a AccountName,
    budget: Budget<'a>,
) -> Result<Past<'a>, ApiError> {
    if viewer.role.account() != account
        || !rbac::is_allowed(view.state, viewer, "read", &rbac::audit_resource(account))
    {
        let text = format!(
            "viewing past states requires a role in account {account} with the read privilege on \
             webservice:conjur/audit"
        );
        return Err(ApiError::Plain(StatusCode::FORBIDDEN, text));
    }
    Ok(Past::new(view, require_journal(view.state)?, account, budget))
}

impl From<PastError> for ApiError {
    fn from(error: PastError) -> Self {
        match error {
            PastError::Future(moment) => Self::InvalidArgument(format!(
                "{} is in the future; specify an earlier time or index",
                describe(moment)
            )),
            PastError::Expired { oldest, since } => {
                let (oldest, since) = (oldest.0, time::milliseconds(since));
                Self::Gone {
                    message: format!(
                        "the requested state is not retained; specify {since} (index {oldest}) or later"
                    ),
                    fields: json!({"reason": "compacted", "oldest": oldest, "oldest_at": since}),
                }
            }
            PastError::TooLarge => Self::InvalidArgument(format!(
                "the comparison exceeds {DIFFERENCES_MAX} records; specify a prefix or a shorter period"
            )),
            PastError::Exhausted => Exhausted.into(),
            PastError::Storage(error) => unreadable(error),
        }
    }
}
