//! `cert acme …`: lists and revokes the bindings and accounts of ACME clients.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use conclave_api_types::certificates::{AcmeAccountEntry, AcmeBindingEntry};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::certificates::fetch_pages;
use crate::api::{ClientRequest, escape_segment};
use crate::session::{Session, send};
use crate::terminal::output::{OutputFormat, show_typed};

const ENDS_WITH_API_KEY: &str = "ENDS WITH API KEY";

/// The subcommands of `cert acme`.
#[derive(Debug, Subcommand)]
pub enum AcmeCommand {
    /// List the external account bindings, with which ACME clients can register.
    Bindings(ListArgs),
    /// List the registered ACME accounts.
    Accounts(ListArgs),
    /// Revoke a binding. Accounts that have already registered with it are not affected.
    RevokeBinding {
        /// Key ID of the binding, as shown by `cert acme bindings`.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        kid: String,
    },
    /// Permanently deactivate an ACME account. Its certificates are not revoked.
    Deactivate {
        /// ID of the account, as shown by `cert acme accounts`.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
    },
}

/// Which bindings or accounts to list.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Show only those of this host.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    host: Option<String>,
}

/// `cert acme …`.
///
/// # Errors
/// When the server refuses.
pub async fn run(command: AcmeCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        AcmeCommand::Bindings(args) => {
            show_typed(&list("bindings", args).await?, output, bindings_text)
        }
        AcmeCommand::Accounts(args) => {
            show_typed(&list("accounts", args).await?, output, accounts_text)
        }
        AcmeCommand::RevokeBinding { kid } => {
            delete("binding", &kid).await?;
            output.show(&json!({ "revoked": kid }), || format!("Revoked the ACME binding {kid}"))
        }
        AcmeCommand::Deactivate { id } => {
            delete("account", &id).await?;
            output.show(&json!({ "deactivated": id }), || {
                format!("Deactivated the ACME account {id}")
            })
        }
    }
}

async fn list(collection: &str, args: ListArgs) -> Result<Value, Failure> {
    let session = Session::open().await?;
    let path = format!("/acme/{}/{collection}", escape_segment(session.api.account()));
    let ask =
        ClientRequest::new(Method::GET, path).query("limit", "1000").query_opt("host", args.host);
    Ok(fetch_pages(&session, ask, collection).await?.into())
}

async fn delete(what: &str, id: &str) -> Result<(), Failure> {
    let answer = send(|api| {
        let (account, id) = (escape_segment(api.account()), escape_segment(id));
        Ok(ClientRequest::new(Method::DELETE, format!("/acme/{account}/{what}s/{id}")))
    });
    let answer = answer.await?;
    if answer.status == StatusCode::NOT_FOUND {
        let message = format!(
            "ACME {what} {id} does not exist or is not visible to you; run `conclave cert acme \
             {what}s` to see the IDs"
        );
        return Err(Failure::new(Exit::NotFound, message));
    }
    answer.success().map(drop)
}

fn bindings_text(bindings: Vec<AcmeBindingEntry>) -> Text {
    let head = ["KID", "HOST", "USES LEFT", "EXPIRES", ENDS_WITH_API_KEY];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(bindings.into_iter().map(|one| {
        let (uses, ends) = (one.uses_left.to_string(), yes_or_no(one.ends_with_api_key));
        vec![one.kid, one.host, uses, one.expires, ends]
    }));
    Text::table(&rows)
}

fn accounts_text(accounts: Vec<AcmeAccountEntry>) -> Text {
    let head = ["ID", "HOST", "STATUS", "CREATED", ENDS_WITH_API_KEY, "CONTACTS"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(accounts.into_iter().map(|one| {
        let (ends, contacts) = (yes_or_no(one.ends_with_api_key), one.contacts.join(" "));
        vec![one.id, one.host, one.status, one.created, ends, contacts]
    }));
    Text::table(&rows)
}

fn yes_or_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}
