//! `import --write-policy`: translates the ACL policies, login roles and credential roles of a Vault into a policy file.
//! Whatever cannot be expressed exactly is reduced or left out, and reported. Nothing is sent to Conclave.
//!
//! The translation decides as Vault does for each existing secret. The server never evaluates Vault's policies, so it
//! has one permission model.

mod aws_roles;
mod bounds;
mod database_url;
mod databases;
mod decision;
mod disabled_hosts;
mod document;
mod drafts;
mod earlier;
mod engines;
mod hcl;
mod inventory;
mod lifetimes;
pub mod parsers;
mod pattern;
mod permits;
mod principals;
mod read;
mod render;
mod report;
mod review;
mod revocations;
mod roles;
mod rules;
mod services;
mod sql;
mod static_keys;
mod templates;
#[cfg(test)]
mod tests;
mod translate;

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use conclave_common::environment::text_var;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::records::NO_ADDRESS;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::api::HttpsClient;
use crate::api::retry::IMPORT_WINDOW;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, shell_word};

pub(super) struct Options<'a> {
    pub(super) url: &'a str,
    pub(super) namespace: Option<&'a str>,
    pub(super) token_file: Option<&'a Path>,
    pub(super) cert_file: Option<&'a Path>,
    pub(super) file: &'a Path,
    pub(super) is_check: bool,
    pub(super) is_strict: bool,
}

pub(super) async fn write_policy(
    options: Options<'_>,
    output: OutputFormat,
) -> Result<(), Failure> {
    let Options { url, file, .. } = options;
    let mut api =
        HttpsClient::new(url, "", options.cert_file)?.with_ca_option("--source-cert-file");
    api.set_retry_window(IMPORT_WINDOW);
    let token = input::read_secret_line(options.token_file, "Token for Vault: ")?;
    let namespace = options.namespace.map(str::to_owned).or_else(|| text_var("VAULT_NAMESPACE"));
    let namespace = namespace.as_deref().filter(|path| !path.is_empty());
    let vault = read::Vault { api: &api, token: &token, namespace };
    let inventory = Box::pin(vault.inventory())
        .await
        .map_err(|failure| Failure::new(failure.exit, format!("source {url}: {failure}")))?;

    let bytes =
        read_earlier(file).context(Exit::Failed, format!("cannot read {}", file.display()))?;
    let earlier_text = input::decode_text(file, &bytes)?;
    let invalid = |reason: String| {
        let text = format!(
            "cannot compare {} with the new policy to find the access to revoke: {reason}; correct \
             the file, or restore the version that you last loaded",
            file.display()
        );
        Failure::new(Exit::Configuration, text)
    };
    let earlier = earlier::EarlierFile::parse(&earlier_text).map_err(invalid)?;
    if let Some((mount, reason)) = revocations::unreadable_mount(&earlier, &inventory) {
        let text = format!(
            "no file was written, because it would revoke all access to the mount {mount}: {reason}; correct the token's policy"
        );
        return Err(Failure::new(Exit::Forbidden, text));
    }
    let (document, found) = translate::translate(&inventory, &earlier);
    let (policy, revocations) =
        revocations::append(render::render(&document), &earlier).map_err(invalid)?;
    let inexact = found.inexact.len();
    let is_refused = options.is_strict && inexact > 0;
    let is_written = !options.is_check && !is_refused;
    if is_written {
        replace(file, &policy).context(Exit::Failed, format!("cannot write {}", file.display()))?;
    }
    let (mounts, groups) = (document.mounts.len(), document.groups.len());
    let roles = document.roles.iter().filter(|role| role.restricted_to != [NO_ADDRESS]).count();
    let disabled: BTreeSet<_> = found.former_hosts.iter().chain(&found.kept_disabled).collect();
    let dynamic_secrets = document.credentials.len();
    let result = json!({
        "written": is_written,
        "mounts": mounts,
        "groups": groups,
        "roles": roles,
        "dynamic_secrets": dynamic_secrets,
        "revocations": revocations,
        "disabled_hosts": disabled,
        "changed_policies": found.changed_drafts,
        "deleted_static_roles": found.deleted_static_roles,
        "general": report::GENERAL,
        "inexact": found.inexact,
        "aws_issuers": found.aws_issuers,
        "sql": found.sql,
        "commands": found.commands,
    });
    output.show(&result, || {
        let verb = if is_written { "Wrote" } else { "Did not write" };
        let summary = found.to_text().then(format!(
            "{verb} {}. Mounts: {mounts}. Groups: {groups}. Roles: {roles}. Revocations: \
             {revocations}. Inexact items: {inexact}. Dynamic secrets: {dynamic_secrets}.",
            file.display()
        ));
        if earlier_text.is_empty() || !is_written {
            return summary;
        }
        let summary = if found.sql.is_empty() {
            summary
        } else {
            summary.then("Create any new database roles first. The load revokes the leases of the roles that they replace.")
        };
        summary.then(format!(
            "To apply changed bounds and remove earlier access, load it with: conclave policy update \
             -b root -f {}",
            shell_word(&file.display().to_string())
        ))
    })?;
    if is_refused {
        let text = format!(
            "no file was written because {inexact} of the items cannot be translated exactly; correct the \
             reported items, or omit --strict"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    Ok(())
}

/// Empty if the file does not exist.
fn read_earlier(file: &Path) -> io::Result<Vec<u8>> {
    match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result,
    }
}

fn replace(file: &Path, text: &str) -> io::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let mut temporary = NamedTempFile::new_in(directory.unwrap_or(Path::new(".")))?;
    temporary.write_all(text.as_bytes())?;
    temporary.as_file().sync_all()?;
    temporary.persist(file)?;
    Ok(())
}
