//! Prints, previews and loads the policy that commands such as `grant` generate.

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::id::{Id, ResourceKind};
use conclave_policy::LoadMode;
use conclave_policy::edit::{self, Edit};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::api::parse_response;
use crate::output::{OutputFormat, shell_word, with_hint};
use crate::session::Session;
use crate::{dry_run, ids, lookup, undo};

/// The options of every command that generates policy.
#[derive(Debug, Args)]
pub(super) struct EditArgs {
    /// Policy branch to change. Defaults to the nearest policy that contains the ID or, for a removal, to the policy
    /// that declared the permission or membership.
    #[arg(short, long)]
    branch: Option<String>,
    /// Print the generated policy instead of loading it.
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) print: bool,
    /// Preview the changes without applying them.
    #[arg(long)]
    dry_run: bool,
}

impl EditArgs {
    /// Whether the command must not change anything.
    pub(super) fn is_preview(&self) -> bool {
        self.print || self.dry_run
    }

    /// The policy given with `--branch`.
    pub(super) fn policy(&self, session: &Session) -> Result<Option<Id>, Failure> {
        let parse = |branch| ids::of_kind(session.api.account(), ResourceKind::Policy, branch);
        self.branch.as_deref().map(parse).transpose()
    }

    /// Plans one load with all `edits`, which do not depend on the declaring policy.
    pub(super) async fn addition(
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
    pub(super) fn removal(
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
    pub(super) async fn preview(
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
                document["dry_run"] = load.dry_run(session).await?;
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
pub(super) struct Load {
    policy: Id,
    is_append: bool,
    text: String,
}

impl Load {
    fn new(policy: Id, edits: &[Edit]) -> Result<Self, Failure> {
        let text =
            edit::render(&policy, edits).map_err(|error| Failure::new(Exit::Usage, error))?;
        Ok(Self { policy, is_append: edit::load_mode(edits) == LoadMode::Append, text })
    }

    pub(super) fn branch(&self) -> &str {
        self.policy.identifier()
    }

    /// Loads the text and returns the response, which contains any new API keys.
    pub(super) async fn apply(&self, session: &Session) -> Result<Zeroizing<Vec<u8>>, Failure> {
        self.send(session, false).await
    }

    pub(super) async fn dry_run(&self, session: &Session) -> Result<Value, Failure> {
        parse_response(&self.send(session, true).await?)
    }

    async fn send(
        &self,
        session: &Session,
        is_dry_run: bool,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let (method, privilege) =
            if self.is_append { (Method::POST, "create") } else { (Method::PATCH, "update") };
        let (branch, text) = (self.branch(), Zeroizing::new(self.text.clone().into_bytes()));
        let response =
            session.api.load_policy(&session.token, method, branch, text, is_dry_run).await?;
        if response.status.is_success() {
            undo::print_hint(response.undo_index);
            return Ok(response.body);
        }
        let mut failure = match dry_run::error(&response.body) {
            Some(error) => Failure::new(Exit::Refused, error.message),
            None => response.to_failure(),
        };
        // A dry run has no error codes, so only Conjur's message identifies a missing record.
        if failure.exit == Exit::Refused && failure.message.contains("' not found in account '") {
            failure.exit = Exit::NotFound;
            return Err(with_hint(&failure, "Check the ID with `conclave list`."));
        }
        if matches!(response.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
            let hint =
                format!("This change requires the {privilege} privilege on policy '{branch}'.");
            failure = with_hint(&failure, hint);
        }
        Err(failure)
    }
}
