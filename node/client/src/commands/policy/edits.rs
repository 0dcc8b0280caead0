//! Prints, previews and loads the policy that commands such as `grant` generate.

use std::collections::BTreeMap;

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::access::folder;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::LoadMode;
use conclave_policy::edit::{self, Edit};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::load_warnings;
use crate::api::{LoadPurpose, parse_response};
use crate::args::ids;
use crate::commands::folders::route::write_access_hint;
use crate::commands::journal::undo;
use crate::routes::{dry_run, lookup};
use crate::session::Session;
use crate::terminal::output::{OutputFormat, shell_word, with_hint};

/// Variables in these places configure Conclave, so write access to a folder does not allow adding them.
const MANAGED_PATHS: [&str; 2] = ["conjur/", "data/dynamic/"];

const LIST_HINT: &str = "Check the name with `conclave secret list`, or with the `list` command of `user`, `group` or `app`.";

/// The options of every command that generates policy.
#[derive(Debug, Args)]
pub(crate) struct EditArgs {
    /// Policy branch to change. Defaults to the nearest policy that contains the ID or, for a removal, to the policy
    /// that declared the permission or membership.
    #[arg(short, long)]
    branch: Option<String>,
    /// Print the generated policy instead of loading it.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) print: bool,
    /// Preview the changes without applying them.
    #[arg(long)]
    dry_run: bool,
}

impl EditArgs {
    /// Whether the command must not change anything.
    pub(crate) fn is_preview(&self) -> bool {
        self.print || self.dry_run
    }

    /// These options as the end of a suggested command.
    pub(crate) fn to_arguments(&self) -> String {
        let branch = self.branch.as_deref().map(|name| format!(" --branch {}", shell_word(name)));
        let print = if self.print { " --print" } else { "" };
        let dry_run = if self.dry_run { " --dry-run" } else { "" };
        format!("{}{print}{dry_run}", branch.unwrap_or_default())
    }

    /// Plans the load that declares a role with the first of `edits`. `remedy` is the advice if the role exists.
    pub(crate) async fn creation(
        &self,
        session: &Session,
        edits: &[Edit],
        remedy: &str,
    ) -> Result<Load, Failure> {
        let load = self.addition(session, edits).await?;
        // Unlike a lookup, a dry run also detects a role that is hidden from the caller.
        if let Some(role) = edits.first().map(Edit::target).filter(|_| !self.print)
            && dry_run::created(&load.dry_run(session).await?).is_empty()
        {
            let message = format!("{} already exists; {remedy}", ids::short(role));
            return Err(Failure::new(Exit::Refused, message));
        }
        Ok(load)
    }

    /// Plans the deletion of records, each with its declaring policy, in one load for each policy.
    pub(crate) async fn deletions(
        &self,
        session: &Session,
        records: Vec<(Id, Option<Id>)>,
    ) -> Result<Vec<Load>, Failure> {
        let mut by_policy = BTreeMap::<_, Vec<_>>::new();
        for (id, declaring) in records {
            let edit = Edit::Delete(id);
            // Any policy can delete a record on its path.
            let policy = match self.policy(session)?.or(declaring) {
                Some(policy) => policy,
                None => nearest_policy(session, std::slice::from_ref(&edit)).await?,
            };
            by_policy.entry(policy).or_default().push(edit);
        }
        by_policy.into_iter().map(|(policy, edits)| Load::new(policy, &edits)).collect()
    }

    /// The policy given with `--branch`.
    pub(crate) fn policy(&self, session: &Session) -> Result<Option<Id>, Failure> {
        let parse = |branch| ids::of_kind(session.api.account(), ResourceKind::Policy, branch);
        self.branch.as_deref().map(parse).transpose()
    }

    /// Plans one load with all `edits`, which do not depend on the declaring policy.
    pub(crate) async fn addition(
        &self,
        session: &Session,
        edits: &[Edit],
    ) -> Result<Load, Failure> {
        match self.policy(session)? {
            Some(policy) => Load::new(policy, edits),
            None => Load::new(nearest_policy(session, edits).await?, edits),
        }
    }

    /// Plans a removal. Any policy but the declaring one would accept the statement and ignore it.
    pub(crate) fn removal(
        &self,
        session: &Session,
        declaring: Id,
        edit: Edit,
    ) -> Result<Load, Failure> {
        if let Some(other) = self.policy(session)?.filter(|policy| *policy != declaring) {
            let message = format!(
                "the access was granted in policy '{}' and cannot be removed in policy '{}'; \
                 omit --branch",
                declaring.identifier(),
                other.identifier()
            );
            return Err(Failure::new(Exit::Usage, message));
        }
        Load::new(declaring, &[edit])
    }

    /// Carries out `--print` or `--dry-run`.
    pub(crate) async fn preview(
        &self,
        session: &Session,
        loads: &[Load],
        output: OutputFormat,
    ) -> Result<(), Failure> {
        let (mut documents, mut text) = (Vec::new(), Text::default());
        for load in loads {
            let (branch, verb) = (load.branch(), if load.is_append { "load" } else { "update" });
            let mut document = json!({ "branch": branch, "mode": verb, "policy": load.text });
            if self.print {
                let comment = format!("# conclave policy {verb} -b {} -f FILE", shell_word(branch));
                text = text.then(comment).then(Text::document(&load.text));
            } else {
                let body = load.send(session, true).await?;
                load_warnings::print(&load_warnings::parse(&body));
                document["dry_run"] = parse_response(&body)?;
                text = text.then(dry_run::summary(branch, &document["dry_run"]));
            }
            documents.push(document);
        }
        output.show(&documents, || text)
    }
}

/// The innermost visible policy that contains the targets of all edits.
async fn nearest_policy(session: &Session, edits: &[Edit]) -> Result<Id, Failure> {
    for policy in edit::enclosing_policies(edits) {
        if lookup::is_visible(session, &policy).await? {
            return Ok(policy);
        }
    }
    ids::literal(session.api.account(), ResourceKind::Policy, "root")
}

/// A generated text and the policy to load it into.
pub(crate) struct Load {
    policy: Id,
    is_append: bool,
    text: String,
    /// The folder, if the load only adds a secret to it.
    adds_to: Option<Id>,
}

impl Load {
    fn new(policy: Id, edits: &[Edit]) -> Result<Self, Failure> {
        let text =
            edit::render(&policy, edits).map_err(|error| Failure::new(Exit::Usage, error))?;
        let is_managed =
            |id: &Id| MANAGED_PATHS.iter().any(|path| id.identifier().starts_with(path));
        let adds_to = match edits {
            [Edit::Declare(record)] if !is_managed(&record.id) => {
                folder::ancestors(&record.id).next()
            }
            _ => None,
        };
        Ok(Self { policy, is_append: edit::load_mode(edits) == LoadMode::Append, text, adds_to })
    }

    pub(crate) fn branch(&self) -> &str {
        self.policy.identifier()
    }

    /// Warns that a file for the same branch would remove `what` again.
    pub(crate) fn replacement_note(&self, what: &str) -> String {
        format!(
            "Note: `conclave policy replace -b {}` deletes {what} unless the file declares them. To get the \
             statements for that file, repeat this command with --print.",
            shell_word(self.branch())
        )
    }

    /// Loads the text, prints the warnings, and returns the response, which contains any new API keys.
    pub(crate) async fn apply(&self, session: &Session) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let body = self.send(session, false).await?;
        load_warnings::print(&load_warnings::parse(&body));
        Ok(body)
    }

    /// Loads the text, and returns the warnings instead of printing them.
    pub(crate) async fn apply_quietly(&self, session: &Session) -> Result<Vec<String>, Failure> {
        Ok(load_warnings::parse(&self.send(session, false).await?))
    }

    /// Checks the load. Its warnings are printed only when it is applied or previewed.
    pub(crate) async fn dry_run(&self, session: &Session) -> Result<Value, Failure> {
        parse_response(&self.send(session, true).await?)
    }

    async fn send(
        &self,
        session: &Session,
        is_dry_run: bool,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let method = if self.is_append { Method::POST } else { Method::PATCH };
        let (branch, text) = (self.branch(), Zeroizing::new(self.text.clone().into_bytes()));
        let purpose = if is_dry_run { LoadPurpose::DryRun } else { LoadPurpose::Apply };
        let response =
            session.api.load_policy(&session.token, method, branch, text, purpose).await?;
        if response.status.is_success() {
            undo::print_hint(response.undo_index);
            return Ok(response.body);
        }
        let mut failure = match dry_run::error(&response.body) {
            Some(error) => Failure::new(Exit::Refused, error.message),
            None => response.to_failure(),
        };
        if failure.exit == Exit::Refused
            && failure.message.contains("Unrecognized data type '!folder'")
        {
            return Err(with_hint(&failure, "This server does not support folders. Upgrade it."));
        }
        // A dry run has no error codes, so only Conjur's message identifies a missing record.
        if failure.exit == Exit::Refused && failure.message.contains("' not found in account '") {
            failure.exit = Exit::NotFound;
            return Err(with_hint(&failure, LIST_HINT));
        }
        if matches!(response.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
            failure = with_hint(&failure, self.permission_hint(session).await);
        }
        Err(failure)
    }

    async fn permission_hint(&self, session: &Session) -> String {
        if let Some(folder) = &self.adds_to {
            return write_access_hint(session, folder).await;
        }
        let (branch, privilege) = (self.branch(), if self.is_append { "create" } else { "update" });
        let scope =
            if branch == "root" { "in the account".to_owned() } else { format!("under {branch}/") };
        format!(
            "Ask an administrator of policy '{branch}' to make this change. It requires the {privilege} \
             privilege on that policy, which gives access to every secret {scope}."
        )
    }
}
