//! `GET /acme/{account}/bindings` and `…/accounts` list who can order certificates for hosts, and
//! `DELETE /acme/{account}/accounts/{id}` deactivates an account.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::certificates::{
    AcmeAccountEntry, AcmeAccounts, AcmeBindingEntry, AcmeBindings,
};
use conclave_domain::access::rbac::{Subject, is_allowed};
use conclave_domain::model::derived::Source;
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::AcmeId;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{AccountName, RoleId};
use http::StatusCode;

use super::bindings::{host, require_right, submit};

const LIMIT: usize = 100;
const LIMIT_MAX: usize = 1000;

/// The part of a list that a request asks for.
struct Page {
    account: AccountName,
    host: Option<RoleId>,
    after: String,
    limit: usize,
}

impl Page {
    fn of(call: &mut RequestContext, what: &str) -> Result<Self, ApiError> {
        let (account, user) = (call.account()?.clone(), call.user());
        call.add_audit_event(
            "certificate",
            "list",
            vec![("account".into(), account.to_string())],
            format!("{user} listed the ACME {what} of {account}"),
            format!("{user} failed to list the ACME {what} of {account}"),
        );
        let query = &call.query;
        let host = query.non_blank("host").map(|named| host(call, Some(named))).transpose()?;
        let after = query.non_blank("after").unwrap_or_default().to_owned();
        let limit = query.non_blank("limit").map_or(Ok(LIMIT), |text| {
            text.parse().ok().filter(|limit| (1..=LIMIT_MAX).contains(limit)).ok_or_else(|| {
                ApiError::InvalidArgument(format!(
                    "'limit' must be a number from 1 to {LIMIT_MAX}, got {text:?}"
                ))
            })
        })?;
        Ok(Self { account, host, after, limit })
    }

    /// The rows that the caller may see, and the value of `after` for the next page.
    fn select<'a, T>(
        &self,
        (state, caller, budget): (&State, Subject<'_>, Budget<'_>),
        rows: impl Iterator<Item = (&'a AcmeId, &'a T)>,
        host_of: impl Fn(&T) -> &RoleId,
    ) -> Result<Selected<'a, T>, ApiError> {
        let may_see = |host: &RoleId| {
            caller.role == host
                || ["read", "update"].iter().any(|right| is_allowed(state, caller, right, host))
        };
        // An empty list must not be the response to a misspelled host.
        if let Some(host) = &self.host
            && (state.role(host).is_none() || !may_see(host))
        {
            return Err(ApiError::not_found(host));
        }
        let mut found: Vec<(&AcmeId, &T)> = Vec::new();
        for (id, row) in rows {
            budget.check()?;
            let host = host_of(row);
            if self.host.as_ref().is_none_or(|wanted| wanted == host) && may_see(host) {
                if found.len() == self.limit {
                    let next = found.last().map(|(last, _)| last.id.clone());
                    return Ok((found, next));
                }
                found.push((id, row));
            }
        }
        Ok((found, None))
    }
}

type Selected<'a, T> = (Vec<(&'a AcmeId, &'a T)>, Option<String>);

pub(crate) async fn list_bindings(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let page = Page::of(call, "bindings")?;
    let document = call.with_budget(|view, caller, budget| {
        let rows = view.state.service_cas().acme().bindings_after(&page.account, &page.after);
        let reader = (view.state, caller.as_subject(), budget);
        let (found, next) = page.select(reader, rows, |binding| &binding.host)?;
        let bindings = found.into_iter().map(|(id, binding)| AcmeBindingEntry {
            ends_with_api_key: id.binding_kind().ends_with(Source::ApiKey),
            expires: whole_seconds(binding.expires_at),
            host: binding.host.to_string(),
            kid: id.id.clone(),
            uses_left: binding.uses_left,
        });
        Ok(AcmeBindings { bindings: bindings.collect(), next })
    })?;
    Ok(ApiResponse::json(&document))
}

pub(crate) async fn list_accounts(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let page = Page::of(call, "accounts")?;
    let document = call.with_budget(|view, caller, budget| {
        let rows = view.state.service_cas().acme().accounts_after(&page.account, &page.after);
        let reader = (view.state, caller.as_subject(), budget);
        let (found, next) = page.select(reader, rows, |account| &account.host)?;
        let accounts = found.into_iter().map(|(id, account)| AcmeAccountEntry {
            contacts: account.contacts.clone(),
            created: whole_seconds(account.created_at),
            ends_with_api_key: id.account_kind().ends_with(Source::ApiKey),
            host: account.host.to_string(),
            id: id.id.clone(),
            status: if account.is_deactivated { "deactivated" } else { "valid" }.to_owned(),
        });
        Ok(AcmeAccounts { accounts: accounts.collect(), next })
    })?;
    Ok(ApiResponse::json(&document))
}

pub(crate) async fn deactivate(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = call.user();
    let id = call.params.login.clone().unwrap_or_default();
    call.add_audit_event(
        "certificate",
        "deactivate",
        vec![("acme-account".into(), id.clone())],
        format!("{user} deactivated the ACME account {id}"),
        format!("{user} failed to deactivate the ACME account {id}"),
    );
    let id = AcmeId { account: call.account()?.clone(), id };
    call.check_write(|view, caller| {
        let found = view.state.service_cas().acme().account(&id).ok_or(ApiError::NOT_FOUND)?;
        require_right(view.state, caller.as_subject(), &found.host)
    })
    .await?;
    submit(call, AcmeCommand::DeactivateAccount { id }).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
