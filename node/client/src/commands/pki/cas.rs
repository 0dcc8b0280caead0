//! `cert ca …`: lists the CAs that policy declares, and manages their keys.

use std::path::PathBuf;

use clap::Args;
use conclave_api_types::certificates::Authority;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use reqwest::Method;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::api::{ClientRequest, escape_segment, parse_response};
use crate::files::x509::X509File;
use crate::session::{Session, send};
use crate::terminal::output::{OutputFormat, print_note, show_typed};

/// Arguments of commands about a CA.
#[derive(Debug, Args)]
pub struct CaArgs {
    /// Name of the CA, as in the webservice ID conjur/NAME/ca.
    name: String,
}

/// Arguments of `cert ca import`.
#[derive(Debug, Args)]
pub struct CaImportArgs {
    #[command(flatten)]
    ca: CaArgs,
    /// The CA's certificate and its chain (PEM, DER or PKCS #7).
    #[arg(long, value_name = "FILE")]
    chain: PathBuf,
}

/// `cert ca list`.
///
/// # Errors
/// When the server refuses.
pub async fn list(output: OutputFormat) -> Result<(), Failure> {
    show_typed(&fetch(&Session::open().await?).await?, output, |cas: Vec<Authority>| table(&cas))
}

/// Whether the CA exists and is visible.
pub(crate) async fn is_visible(session: &Session, name: &str) -> Result<bool, Failure> {
    Ok(fetch(session).await?.as_array().into_iter().flatten().any(|ca| ca["name"] == name))
}

async fn fetch(session: &Session) -> Result<Value, Failure> {
    let path = format!("/ca/{}", escape_segment(session.api.account()));
    let body = session.api.call(&session.token, Method::GET, &path, &[], None).await?;
    Ok(parse_response::<Value>(&body)?["cas"].clone())
}

fn table(cas: &[Authority]) -> Text {
    let mut rows =
        vec![["CA", "GENERATION", "STATUS", "EXPIRES", "ROOT"].map(str::to_owned).to_vec()];
    let mut notes = Vec::new();
    for ca in cas {
        let name = &ca.name;
        for generation in &ca.generations {
            let root = generation.chain.first().map_or("-", |root| &root.subject);
            let expiry = generation.chain.last().and_then(|own| own.not_after.split('T').next());
            let number = generation.generation.to_string();
            rows.push(
                [name, &number, &generation.status, expiry.unwrap_or("-"), root]
                    .map(str::to_owned)
                    .to_vec(),
            );
        }
        if ca.generations.is_empty() {
            rows.push([name, "-", "no key", "-", "-"].map(str::to_owned).to_vec());
        }
        let deletion = ca.keys_deleted_at.as_ref().map(|at| {
            format!("this CA is no longer declared in policy; its keys will be deleted at {at}")
        });
        let failure = ca.failure.iter().filter(|_| deletion.is_none());
        notes.extend(
            failure
                .chain(&ca.warnings)
                .chain(&deletion)
                .map(|problem| format!("{name}: {problem}")),
        );
    }
    Text::table(&rows).then(Text::lines(notes))
}

async fn change_ca(
    method: Method,
    ca: &str,
    what: &str,
    body: Option<Zeroizing<Vec<u8>>>,
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let answer = send(|api| {
        let (account, ca) = (escape_segment(api.account()), escape_segment(ca));
        let ask = ClientRequest::new(method, format!("/ca/{account}/{ca}/{what}"));
        Ok(match body {
            Some(body) => ask.bytes(body),
            None => ask,
        })
    });
    answer.await?.success()
}

/// `cert ca rotate`.
///
/// # Errors
/// When the server refuses.
pub async fn rotate(args: CaArgs, output: OutputFormat) -> Result<(), Failure> {
    change_ca(Method::POST, &args.name, "rotate", None).await?;
    output.show(&json!({ "rotated": args.name }), || {
        let name = &args.name;
        if name.rsplit(':').next() == Some("root") {
            return format!(
                "Published a new key for {name}. It becomes active once all members have received \
                 it. Check the progress with `conclave cert ca list`."
            );
        }
        format!("Rotated the key of {name}. Existing certificates remain valid until they expire.")
    })
}

/// `cert ca request`.
///
/// # Errors
/// When the server refuses.
pub async fn request(args: CaArgs, output: OutputFormat) -> Result<(), Failure> {
    let pem = change_ca(Method::POST, &args.name, "request", None).await?;
    let pem = String::from_utf8_lossy(&pem).into_owned();
    print_note(
        "Have your CA issue an intermediate CA certificate for this CSR, then run `conclave cert ca import`",
    );
    output.show(&json!({ "pem": pem }), || Text::document(&pem))
}

/// `cert ca import`.
///
/// # Errors
/// When the server refuses.
pub async fn import(args: CaImportArgs, output: OutputFormat) -> Result<(), Failure> {
    let chain = Zeroizing::new(X509File::read(&args.chain)?.into_certificates()?.into_bytes());
    change_ca(Method::PUT, &args.ca.name, "chain", Some(chain)).await?;
    output.show(&json!({ "imported": args.ca.name }), || {
        format!("Imported the certificate for CA {}", args.ca.name)
    })
}
