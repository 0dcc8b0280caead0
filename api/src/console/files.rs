//! The console's files, embedded in the program. They lie below a path with the digest of all, so that
//! browsers may keep them for good.
//!
//! The console is a client of the public routes, so it needs no permissions or audit records of its own. It has no
//! build step, so that `cargo` alone builds the binary.

use std::borrow::Cow;
use std::sync::{LazyLock, OnceLock};

use aws_lc_rs::digest::{Context, SHA256};
use conclave_api_core::rehearsal;
use conclave_domain::types::digest::hex;
use http::header::HeaderValue;

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_bytes!(concat!("../../console/", $name)).as_slice())),*]
    };
}

/// The page that loads all others.
const INDEX: &str = include_str!("../../console/index.html");
/// Stands in the page for the path of the files.
const BASE: &str = "%BASE%";
/// Stands in the page above the application, so that a banner there is on every page and before the login.
const BANNER: &str = "<!--BANNER-->";
const REHEARSAL_BANNER: &str = "<aside class=\"rehearsal\" aria-label=\"Rehearsal\"><strong>This cluster is a \
    rehearsal.</strong> Changes made here do not reach production.</aside>";

/// Its comments are licenses.
const VENDORED: &str = "vendor.js";

/// All other files.
pub(super) const FILES: &[(&str, &[u8])] = embed![
    "app.css",
    "app.js",
    "forms/api-key.js",
    "forms/change-certificate.js",
    "forms/delete-role.js",
    "forms/delete.js",
    "forms/enable-monitoring.js",
    "forms/factors.js",
    "forms/folder-change.js",
    "forms/folder-dialogs.js",
    "forms/folder-keys.js",
    "forms/ldap-config.js",
    "forms/ldap-setup.js",
    "forms/ldap-steps.js",
    "forms/members.js",
    "forms/move.js",
    "forms/new-ca.js",
    "forms/new-certificate.js",
    "forms/new-policy.js",
    "forms/new-role.js",
    "forms/notice.js",
    "forms/reauthentication.js",
    "forms/second-factor.js",
    "forms/secret-access.js",
    "forms/secret-dialogs.js",
    "forms/secret-fields.js",
    "forms/secret-value.js",
    "forms/share-folder.js",
    "forms/undo.js",
    "forms/user.js",
    "icon.svg",
    "lib/address.js",
    "lib/api.js",
    "lib/authorities.js",
    "lib/certificates.js",
    "lib/chart.js",
    "lib/code-area.js",
    "lib/csv.js",
    "lib/dialog.js",
    "lib/diff.js",
    "lib/dry-run.js",
    "lib/editor.js",
    "lib/folders.js",
    "lib/form.js",
    "lib/health.js",
    "lib/identity.js",
    "lib/layout.js",
    "lib/ldap.js",
    "lib/leases.js",
    "lib/live.js",
    "lib/load-impact.js",
    "lib/login.js",
    "lib/parts.js",
    "lib/policy-change.js",
    "lib/readers.js",
    "lib/records.js",
    "lib/revealed.js",
    "lib/secrets.js",
    "lib/session.js",
    "lib/snippets.js",
    "lib/topology.js",
    "lib/ui.js",
    "pages/account.js",
    "pages/audit.js",
    "pages/authenticators.js",
    "pages/certificate.js",
    "pages/certificates.js",
    "pages/cli-login.js",
    "pages/cluster.js",
    "pages/compare.js",
    "pages/folder.js",
    "pages/history.js",
    "pages/identities.js",
    "pages/import-secrets.js",
    "pages/invitation.js",
    "pages/ldap-sync.js",
    "pages/leases.js",
    "pages/new-application.js",
    "pages/new-secret.js",
    "pages/overview.js",
    "pages/policy.js",
    "pages/requests.js",
    "pages/review.js",
    "pages/secret.js",
    "pages/secrets.js",
    "vendor.js",
];

/// The part of the path that changes with every change of a file.
pub(crate) fn digest() -> &'static str {
    static DIGEST: OnceLock<String> = OnceLock::new();
    DIGEST.get_or_init(|| {
        let mut context = Context::new(&SHA256);
        for (name, content) in FILES {
            context.update(name.as_bytes());
            context.update(content);
        }
        hex(&context.finish().as_ref()[..8])
    })
}

/// The page, which names the files of this program. Their addresses are relative to `directory`, so that
/// a proxy may serve the console below any path.
pub(crate) fn index(directory: &str) -> String {
    let banner = if rehearsal::is_active() { REHEARSAL_BANNER } else { "" };
    INDEX.replace(BASE, &format!("{directory}/{}", digest())).replace(BANNER, banner)
}

/// The content of an embedded file.
pub(crate) fn find(name: &str) -> Option<&'static [u8]> {
    static SERVED: LazyLock<Vec<Cow<'static, [u8]>>> = LazyLock::new(|| {
        let served = FILES.iter().map(|&(name, content)| {
            if name == VENDORED { content.into() } else { without_documentation(content).into() }
        });
        served.collect()
    });
    FILES.iter().position(|(known, _)| *known == name).map(|at| &*SERVED[at])
}

/// Empties the lines that only the type checker and developers read. The other lines keep their numbers.
fn without_documentation(content: &[u8]) -> Vec<u8> {
    let (mut kept, mut is_inside) = (Vec::with_capacity(content.len()), false);
    for line in content.split_inclusive(|byte| *byte == b'\n') {
        let text = line.trim_ascii();
        let end = text.windows(2).position(|pair| pair == b"*/");
        if is_inside || text.starts_with(b"/**") {
            kept.extend_from_slice(end.map_or(&[], |at| &text[at + 2..]));
            kept.push(b'\n');
            is_inside = end.is_none();
        } else {
            kept.extend_from_slice(line);
        }
    }
    kept
}

/// The media type of a file; `None` if the name cannot be that of a file in the console's directory.
pub(crate) fn media_type(name: &str) -> Option<HeaderValue> {
    let (path, extension) = name.split_once('.')?;
    let media_type = match extension {
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    };
    (!path.starts_with('/')).then(|| HeaderValue::from_static(media_type))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    fn files_below(directory: &Path, root: &Path, found: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let name = path.strip_prefix(root).unwrap().to_str().unwrap().to_owned();
            if path.is_dir() && name != "node_modules" && name != "types" {
                files_below(&path, root, found);
            } else if ["js", "css", "svg"].iter().any(|end| name.ends_with(&format!(".{end}"))) {
                found.insert(name);
            }
        }
    }

    #[test]
    fn names_outside_the_directory_have_no_media_type() {
        assert!(FILES.iter().all(|(name, _)| media_type(name).is_some()));
        for name in ["../x.js", "lib/../../x.js", "/etc/x.js", "package.json", "lib"] {
            assert_eq!(media_type(name), None, "{name}");
        }
    }

    #[test]
    fn documentation_is_removed_without_moving_code() {
        let source = b"/** a */\n/**\n * b\n */\nc('/** d */');\n  /** @type {E} */ (e),\n";
        assert_eq!(without_documentation(source), b"\n\n\n\nc('/** d */');\n (e),\n");
    }

    #[test]
    fn all_files_of_the_console_are_embedded_and_small_enough_for_a_first_visit() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
        let mut found = BTreeSet::new();
        files_below(&root, &root, &mut found);
        let embedded: BTreeSet<String> = FILES.iter().map(|(name, _)| (*name).to_owned()).collect();
        assert_eq!(embedded, found);
        let bytes: usize = FILES.iter().map(|(name, _)| find(name).unwrap().len()).sum();
        assert!(bytes <= 480_000, "{bytes} bytes");
        assert!(INDEX.contains(BASE) && !index(".").contains(BASE));
    }
}
