//! Copies the address restriction of `admin`, unless that would lock out the operator.

use std::net::IpAddr;

use conclave_common::exit::Failure;
use ipnet::IpNet;
use reqwest::Method;
use serde_json::Value;

use super::contents::{Contents, LocalId, Record};
use crate::api::parse_response;
use crate::session::Session;

/// Takes the restriction out of `source`. Returns the record that declares it, if it can be copied.
pub(super) async fn take_restriction(
    session: &Session,
    source: &mut Contents,
) -> Result<Option<(LocalId, Record)>, Failure> {
    let admin = LocalId::admin();
    let ranges = source.records.get_mut(&admin).map(|one| std::mem::take(&mut one.restricted_to));
    let Some(restricted_to) = ranges.filter(|ranges| !ranges.is_empty()) else { return Ok(None) };
    let body = session.api.call(&session.token, Method::GET, "/whoami", &[], None).await?;
    let caller: Value = parse_response(&body)?;
    let address = caller["client_ip"].as_str().unwrap_or_default();
    let reason = if caller["username"] != "admin" {
        "only admin can set it; log in as admin and run the import again".to_owned()
    } else if restricted_to.iter().any(|range| includes(range, address)) {
        let record = Record { restricted_to, ..Record::new(admin.clone(), LocalId::root()) };
        return Ok(Some((admin, record)));
    } else {
        let ranges = Vec::from_iter(restricted_to).join(", ");
        format!("it would block your address {address}; run the import again from {ranges}")
    };
    source.not_copied.push(format!("restricted_to of {admin}: {reason}"));
    Ok(None)
}

fn includes(range: &str, address: &str) -> bool {
    let parsed = range.parse::<IpNet>().ok().zip(address.parse::<IpAddr>().ok());
    range == address || parsed.is_some_and(|(range, address)| range.contains(&address))
}
