//! `variable delete`: deletes a secret by a generated policy.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::id::ResourceKind;
use conclave_policy::edit::Edit;
use serde_json::json;

use crate::ids::short;
use crate::lookup;
use crate::output::OutputFormat;
use crate::policy_edits::EditArgs;
use crate::session::Session;

/// Arguments of `variable delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// ID of the variable.
    id: String,
    #[command(flatten)]
    edit: EditArgs,
}

pub(super) async fn delete(args: DeleteArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let id = lookup::resolve(&session, ResourceKind::Variable, &args.id).await?;
    if !lookup::is_visible(&session, &id).await? {
        return Err(lookup::not_found(&id));
    }
    let load = args.edit.addition(&session, &[Edit::Delete(id.clone())]).await?;
    if args.edit.is_preview() {
        return args.edit.preview(&session, &[load], output).await;
    }
    load.apply(&session).await?;
    // A load succeeds even if one of its statements has no effect.
    if lookup::is_visible(&session, &id).await? {
        let message = format!(
            "{} still exists; use --branch to specify the policy that declares it",
            short(&id)
        );
        return Err(Failure::new(Exit::Failed, message));
    }
    output.show(&json!({ "deleted": id }), || format!("Deleted {}", short(&id)))
}
