//! `cert …` for certificates of services: the inventory, revocation, and bindings for ACME clients.

use std::fmt::Write as _;

use clap::Args;
use conclave_api_types::certificates::{AcmeBinding, CertificateEntry};
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use reqwest::Method;
use serde_json::{Value, json};

use super::api::{Caller, ClientRequest, escape_segment, parse_response};
use super::session::{send, session};
use crate::output::{OutputFormat, show_typed};

/// Which certificates of services to list.
#[derive(Debug, Default, Args)]
pub struct IssuedArgs {
    /// List the certificates that services have got, over the HTTP API and with the saved login.
    #[arg(long)]
    pub issued: bool,
    /// Only those that end within this many days.
    #[arg(long, value_name = "DAYS", requires = "issued")]
    ends_within: Option<u32>,
    /// Only those of this CA.
    #[arg(long, value_name = "CA", requires = "issued")]
    issuer: Option<String>,
    /// Only those in this state, such as Ready, Expiring or Failed.
    #[arg(long, requires = "issued")]
    state: Option<String>,
    /// Only those with this text in a name.
    #[arg(long, requires = "issued")]
    name: Option<String>,
    /// Only those of this host.
    #[arg(long, requires = "issued")]
    host: Option<String>,
}

/// Arguments of `cert revoke`.
#[derive(Debug, Args)]
pub struct RevokeArgs {
    /// Its serial number, as in `cert list --issued`.
    serial: String,
    /// Reason code of RFC 5280: 1 for a stolen key, 4 if it was replaced.
    #[arg(long, default_value_t = 0)]
    reason: u8,
}

/// Arguments of `cert acme-binding`.
#[derive(Debug, Args)]
pub struct BindingArgs {
    /// The host whose rights the client gets; by default who is logged in.
    host: Option<String>,
    /// How many accounts may register with it.
    #[arg(long, default_value_t = 1)]
    uses: u32,
    /// How long it is valid.
    #[arg(long, default_value = "P1D", value_name = "DURATION")]
    ttl: String,
}

/// `cert list --issued`.
///
/// # Errors
/// When the server refuses.
pub async fn list_issued(args: IssuedArgs, output: OutputFormat) -> Result<(), Failure> {
    let (api, token) = session().await?;
    let path = format!("/certificates/{}", escape_segment(api.account()));
    let ask = ClientRequest::new(Method::GET, path)
        .query("limit", "1000")
        .query_opt("ends_before", args.ends_within.map(|days| format!("P{days}D")))
        .query_opt("issuer", args.issuer)
        .query_opt("state", args.state)
        .query_opt("name", args.name)
        .query_opt("host", args.host);
    let (mut rows, mut next): (Vec<Value>, Option<String>) = (Vec::new(), None);
    loop {
        let ask = ask.clone().query_opt("after", next.take());
        let answer = api.send(Caller::Token(&token), ask).await?.success()?;
        let mut page: Value = parse_response(&answer)?;
        rows.append(page["certificates"].as_array_mut().unwrap_or(&mut Vec::new()));
        next = page["next"].as_str().map(str::to_owned);
        if next.is_none() {
            break;
        }
    }
    show_typed(&rows.into(), output, |rows: Vec<CertificateEntry>| rows_text(&rows))
}

fn rows_text(rows: &[CertificateEntry]) -> Text {
    let text = |value: &Option<String>| value.as_deref().unwrap_or("-").to_owned();
    let head = ["ENDS", "STATE", "NAMES", "ISSUER", "FOR", "USED BY", "SERIAL"];
    let mut lines = vec![head.map(str::to_owned).to_vec()];
    let mut notes = Vec::new();
    for row in rows {
        let names = row.names.iter().flatten();
        let names: Vec<&str> =
            names.filter_map(|name| name.split_once(':')).map(|(_, name)| name).collect();
        let more = names.len().saturating_sub(2);
        let mut shown = names.iter().take(2).copied().collect::<Vec<_>>().join(" ");
        if more > 0 {
            let _infallible = write!(shown, " +{more}");
        }
        let issuer = match (row.issuer.as_deref(), row.profile.as_deref()) {
            (Some(issuer), Some(profile)) if !profile.is_empty() => format!("{issuer}/{profile}"),
            (issuer, _) => issuer.unwrap_or("-").to_owned(),
        };
        let consumers = row.consumers.as_deref().unwrap_or_default();
        let late = consumers.iter().filter(|one| one.is_behind);
        // The counts include roles that the caller may not see. Older servers do not send them.
        let counts = (
            row.consumer_count.unwrap_or(consumers.len()),
            row.behind_count.unwrap_or_else(|| late.clone().count()),
        );
        let used_by = match counts {
            (0, _) => "-".to_owned(),
            (all, 0) => all.to_string(),
            (all, behind) => format!("{all}, {behind} behind"),
        };
        let owner = row.policy.iter().chain(&row.host).flatten().next().map_or("-", String::as_str);
        let day = text(&row.not_after).split('T').next().unwrap_or_default().to_owned();
        lines.push(vec![
            day,
            row.state.clone(),
            if shown.is_empty() { "-".to_owned() } else { shown },
            issuer,
            owner.to_owned(),
            used_by,
            text(&row.serial_number),
        ]);
        if let Some(reason) = &row.reason {
            notes.push(format!("{owner}: {reason}"));
        }
        notes.extend(late.map(|one| format!("{owner}: {} uses the certificate before", one.role)));
    }
    Text::table(&lines).then(Text::lines(notes))
}

/// `cert revoke`.
///
/// # Errors
/// When the server refuses.
pub async fn revoke(args: RevokeArgs, output: OutputFormat) -> Result<(), Failure> {
    let RevokeArgs { serial, reason } = args;
    let answer = send(|api| {
        let (account, serial) = (escape_segment(api.account()), escape_segment(&serial));
        let path = format!("/certificates/{account}/{serial}/revoke");
        Ok(ClientRequest::new(Method::POST, path).form(&[("reason", &reason.to_string())]))
    });
    answer.await?.success()?;
    output.show(&json!({ "revoked": serial }), || format!("Revoked {serial}"))
}

/// `cert reissue`.
///
/// # Errors
/// When the server refuses.
pub async fn reissue(policy: String, output: OutputFormat) -> Result<(), Failure> {
    let answer = send(|api| {
        let (account, policy) = (escape_segment(api.account()), escape_segment(&policy));
        Ok(ClientRequest::new(Method::POST, format!("/certificates/{account}/{policy}/renew")))
    });
    answer.await?.success()?;
    output.show(&json!({ "due": policy }), || {
        format!("{policy} gets a new certificate now: see `conclave cert list --issued`")
    })
}

/// `cert acme-binding`.
///
/// # Errors
/// When the server refuses.
pub async fn acme_binding(args: BindingArgs, output: OutputFormat) -> Result<(), Failure> {
    let uses = args.uses.to_string();
    let mut fields = vec![("uses", uses.as_str()), ("ttl", &args.ttl)];
    fields.extend(args.host.as_deref().map(|host| ("host", host)));
    let answer = send(|api| {
        let path = format!("/acme/{}/bindings", escape_segment(api.account()));
        Ok(ClientRequest::new(Method::POST, path).form(&fields))
    });
    let answer = answer.await?.success()?;
    let document: Value = parse_response(&answer)?;
    show_typed(&document, output, |binding: AcmeBinding| {
        let rows =
            [["kid", &binding.kid], ["HMAC key", &binding.hmac_key.0], ["ends", &binding.expires]];
        Text::table(&rows.map(|row| row.map(str::to_owned).to_vec()))
    })
}
