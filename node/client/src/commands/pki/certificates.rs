//! `cert …` for certificates of services: the inventory, revocation, and bindings for ACME clients.

use std::fmt::Write as _;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conclave_api_types::certificates::{AcmeBinding, CertificateEntry};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::ResourceKind;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::cas;
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::{ids, revocation_reason, times};
use crate::routes::lookup;
use crate::session::{Session, send};
use crate::terminal::labels::label;
use crate::terminal::output::{OutputFormat, show_typed};

const STATES: [&str; 7] =
    ["Issuing", "Ready", "Expiring", "Expired", "Superseded", "Revoked", "Failed"];

/// Which certificates of services to list.
#[derive(Debug, Default, Args)]
pub struct IssuedArgs {
    /// Show only certificates that expire within this period, such as 30d.
    #[arg(long, alias = "ends-within", value_name = "DURATION", value_parser = days_or_duration)]
    expires_within: Option<Duration>,
    /// Filter by issuing CA, or by CA and profile, such as internal or internal/web.
    #[arg(long, value_name = "CA[/PROFILE]", value_parser = NonEmptyStringValueParser::new())]
    issuer: Option<String>,
    /// Filter by state. Separate multiple states with commas.
    #[arg(long, value_delimiter = ',', ignore_case = true, value_parser = STATES)]
    state: Vec<String>,
    /// Show only certificates with a name that contains this text.
    #[arg(long)]
    name: Option<String>,
    /// Show only certificates issued to this host.
    #[arg(long)]
    host: Option<String>,
}

fn days_or_duration(text: &str) -> Result<Duration, String> {
    let days = text.parse::<u32>().map(|days| Duration::from_hours(24) * days);
    days.or_else(|_| times::duration(text))
}

fn iso8601(duration: Duration) -> String {
    format!("PT{}S", duration.as_secs())
}

/// Arguments of `cert revoke`.
#[derive(Debug, Args)]
pub struct RevokeArgs {
    /// Serial number of the certificate, as shown by `cert issued`.
    serial: String,
    /// The RFC 5280 reason code.
    #[arg(long, default_value = "unspecified")]
    #[arg(value_parser = revocation_reason::parse, help = revocation_reason::help())]
    reason: u8,
}

/// Arguments of `cert acme-binding`.
#[derive(Debug, Args)]
pub struct BindingArgs {
    /// Host whose privileges the ACME client receives. Defaults to the current role.
    host: Option<String>,
    /// Maximum number of ACME accounts that can register with these credentials.
    #[arg(long, default_value_t = 1)]
    uses: u32,
    /// Time until the credentials expire, such as 12h or 7d.
    #[arg(long, default_value = "1d", value_name = "DURATION", value_parser = times::duration)]
    ttl: Duration,
}

/// `cert issued`.
///
/// # Errors
/// When the server refuses.
pub async fn list_issued(args: IssuedArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let path = format!("/certificates/{}", escape_segment(session.api.account()));
    let ask = ClientRequest::new(Method::GET, path)
        .query("limit", "1000")
        .query_opt("ends_before", args.expires_within.map(iso8601))
        .query_opt("state", (!args.state.is_empty()).then(|| args.state.join(",")))
        .query_opt("name", args.name)
        .query_opt("host", args.host);
    let rows = match &args.issuer {
        Some(issuer) => fetch_by_issuer(&session, ask, issuer).await?,
        None => fetch_all(&session, ask).await?,
    };
    show_typed(&rows.into(), output, |rows: Vec<CertificateEntry>| rows_text(&rows))
}

/// Only an empty result is checked, because a host sees its certificates even if it no longer sees their issuer.
async fn fetch_by_issuer(
    session: &Session,
    ask: ClientRequest,
    issuer: &str,
) -> Result<Vec<Value>, Failure> {
    // The name of a CA can contain a slash too.
    let rows = fetch_all(session, ask.clone().query("issuer", issuer)).await?;
    if !rows.is_empty() || cas::is_visible(session, issuer).await? {
        return Ok(rows);
    }
    if let Some((ca, profile)) = issuer.rsplit_once('/').filter(|(ca, _)| !ca.is_empty()) {
        let mut rows = fetch_all(session, ask.query("issuer", ca)).await?;
        rows.retain(|row| row["profile"] == profile);
        let webservice = format!("conjur/{ca}/ca/{profile}");
        let id = ids::literal(session.api.account(), ResourceKind::Webservice, &webservice)?;
        if !rows.is_empty() || lookup::is_visible(session, &id).await? {
            return Ok(rows);
        }
    }
    let message = format!(
        "CA or profile {issuer} does not exist or is not visible to you; run `conclave cert ca \
         list` to see the available CAs"
    );
    Err(Failure::new(Exit::NotFound, message))
}

async fn fetch_all(session: &Session, ask: ClientRequest) -> Result<Vec<Value>, Failure> {
    fetch_pages(session, ask, "certificates").await
}

/// The entries in a field of all pages of a list.
pub(crate) async fn fetch_pages(
    session: &Session,
    ask: ClientRequest,
    field: &str,
) -> Result<Vec<Value>, Failure> {
    let (mut rows, mut next): (Vec<Value>, Option<String>) = (Vec::new(), None);
    loop {
        let ask = ask.clone().query_opt("after", next.take());
        let answer = session.api.send(Caller::Token(&session.token), ask).await?.success()?;
        let mut page: Value = parse_response(&answer)?;
        rows.append(page[field].as_array_mut().unwrap_or(&mut Vec::new()));
        next = page["next"].as_str().map(str::to_owned);
        if next.is_none() {
            break;
        }
    }
    Ok(rows)
}

fn rows_text(rows: &[CertificateEntry]) -> Text {
    let text = |value: &Option<String>| value.as_deref().unwrap_or("-").to_owned();
    let head = [
        label("EXPIRES", "ENDS"),
        "STATE",
        "NAMES",
        "ISSUER",
        label("OWNER", "FOR"),
        "USED BY",
        "SERIAL",
    ];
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
        notes.extend(
            late.map(|one| {
                format!("{owner}: {} has not fetched the current certificate", one.role)
            }),
        );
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
    let answer = answer.await?;
    if answer.status == StatusCode::NOT_FOUND {
        let message = format!(
            "certificate {serial} does not exist or is not visible to you; run `conclave cert \
             issued` to see the serial numbers"
        );
        return Err(Failure::new(Exit::NotFound, message));
    }
    answer.success()?;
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
        format!(
            "Requested a new certificate for {policy}. Check its status with `conclave cert issued`"
        )
    })
}

/// `cert acme-binding`.
///
/// # Errors
/// When the server refuses.
pub async fn acme_binding(args: BindingArgs, output: OutputFormat) -> Result<(), Failure> {
    let (uses, ttl) = (args.uses.to_string(), iso8601(args.ttl));
    let mut fields = vec![("uses", uses.as_str()), ("ttl", &ttl)];
    fields.extend(args.host.as_deref().map(|host| ("host", host)));
    let answer = send(|api| {
        let path = format!("/acme/{}/bindings", escape_segment(api.account()));
        Ok(ClientRequest::new(Method::POST, path).form(&fields))
    });
    let answer = answer.await?.success()?;
    let document: Value = parse_response(&answer)?;
    show_typed(&document, output, |binding: AcmeBinding| {
        let rows = [
            ["kid", &binding.kid],
            ["HMAC key", &binding.hmac_key.0],
            [label("expires", "ends"), &binding.expires],
        ];
        Text::table(&rows.map(|row| row.map(str::to_owned).to_vec()))
    })
}
