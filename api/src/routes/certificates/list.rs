//! `GET /certificates/{account}`: certificates by their end, with filters.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::inventory::{
    Filter, Sight, add_declaration, declared_by, document, waiting,
};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::query::Query;
use conclave_api_core::wire::time::parse_iso8601;
use conclave_api_types::certificates::{CertificateEntry, Certificates};
use conclave_domain::model::pki::records::Serial;
use conclave_domain::types::duration;
use conclave_domain::types::time::Timestamp;

use super::{update_fetches, usage};
use crate::routes::vault::revoke::parse_serial;

const LIMIT: usize = 100;
const LIMIT_MAX: usize = 1000;

fn invalid(name: &str, remedy: &str) -> ApiError {
    ApiError::InvalidArgument(format!("'{name}' contains an invalid value: {remedy}"))
}

fn parse_filter(query: &Query, now: Timestamp) -> Result<Filter, ApiError> {
    let text = |name: &str| query.non_blank(name).map(|value| value.trim().to_owned());
    let ends_before = text("ends_before").map(|value| {
        let later = duration::parse(&value).and_then(|life| i64::try_from(life.as_millis()).ok());
        let at = later.map(|later| Timestamp(now.0.saturating_add(later)));
        at.or_else(|| parse_iso8601(&value)).ok_or_else(|| {
            invalid("ends_before", "specify a date, or a duration from now such as P30D")
        })
    });
    let after = text("after").map(|value| {
        let parts = value
            .split_once('-')
            .and_then(|(end, serial)| Some((Timestamp(end.parse().ok()?), parse_serial(serial)?)));
        parts.ok_or_else(|| invalid("after", "use the value of 'next' from the previous response"))
    });
    let limit = text("limit").map_or(Ok(LIMIT), |value| value.parse());
    let limit = limit.ok().filter(|limit| (1..=LIMIT_MAX).contains(limit));
    Ok(Filter {
        ca: text("issuer"),
        state: text("state"),
        name: text("name").map(|name| name.to_ascii_lowercase()),
        host: text("host"),
        policy: query.non_blank("policy").map(str::to_owned),
        ends_before: ends_before.transpose()?,
        after: after.transpose()?,
        limit: limit.ok_or_else(|| invalid("limit", "specify a number from 1 to 1000"))?,
    })
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, now, user) = (call.account()?.clone(), call.now, call.user());
    call.add_audit_event(
        "certificate",
        "list",
        vec![("account".into(), account.to_string())],
        format!("{user} listed the certificates of {account}"),
        format!("{user} failed to list the certificates of {account}"),
    );
    let filter = parse_filter(&call.query, now)?;
    let wants_details = call.query.is_true("details");
    let fetches = update_fetches(call.services.clone()).await?;
    let document = call.with_view(|view, caller| {
        let (state, fetches) = (view.state, &*fetches);
        let subject = caller.as_subject();
        let mut sight = Sight::new(state, subject);
        let mut found = filter.run(state, &account, &mut sight, now);
        let has_more = found.len() > filter.limit;
        found.truncate(filter.limit);
        let next = found.last().filter(|_| has_more).map(|last| {
            let digits = |serial: Serial| serial.to_string().replace(':', "");
            format!("{}-{}", last.record.not_after.0, digits(last.id.serial))
        });
        let declared = declared_by(state, &account);
        let mut rows = Vec::new();
        // Those that wait for their first certificate come first: somebody has to do something.
        let is_plain = filter.after.is_none()
            && filter.ca.is_none()
            && filter.name.is_none()
            && filter.host.is_none();
        if is_plain {
            for (policy, declaration) in waiting(state, &account, subject) {
                if filter.policy.as_deref().is_some_and(|wanted| wanted != policy.identifier()) {
                    continue;
                }
                let mut row =
                    CertificateEntry { state: "Issuing".to_owned(), ..CertificateEntry::default() };
                let known = declaration.cloned().unwrap_or_default();
                add_declaration(&mut row, state, policy, &known, fetches, subject, now);
                if filter.has_state(&row.state) {
                    rows.push(row);
                }
            }
        }
        for entry in &found {
            let mut row =
                document(state, entry, declared.get(&entry.id).copied(), fetches, subject, now);
            if wants_details {
                let der = view.certificate_der(&entry.id);
                let der = der.map_err(|fault| {
                    ApiError::Internal(format!("cannot read the certificate: {fault}"))
                })?;
                row.usage = Some(der.and_then(|der| usage(&der)).map(str::to_owned));
            }
            rows.push(row);
        }
        Ok(Certificates { certificates: rows, next })
    })?;
    Ok(ApiResponse::json(&document))
}
