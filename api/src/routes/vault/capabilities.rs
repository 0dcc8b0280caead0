//! `/v1/sys/capabilities-self`: translates the caller's privileges into Vault's capabilities.
//!
//! A capability results only from a privilege of the caller, so the response does not reveal whether a path exists.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::CaCaller;
use conclave_api_core::pki::rules::{check_profile, has_privilege};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::settings::Settings;
use conclave_domain::access::rbac::{Subject, is_allowed, is_visible};
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::pki::records::CaId;
use conclave_domain::rules::kv::{self, BUILT_IN_MOUNT, MountVersion};
use conclave_domain::state::State;
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind};
use serde_json::{Map, Value, json};

use super::body::{Fields, Frame, refused};
use super::resolve::{Engine, Mounted, resolve};
use crate::dynamic::variable;

/// Most paths in one request.
const PATHS_MAX: usize = 100;

/// Capabilities, each with whether the caller has it.
type Findings = Vec<(&'static str, bool)>;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let fields = Fields::take(call).await?;
    // Vault's command line repeats the caller's token in this field.
    call.unread.mark_read("token");
    let paths = [fields.list("paths"), fields.list("path")].concat();
    if !(1..=PATHS_MAX).contains(&paths.len()) {
        return Err(refused(format!(
            "paths has {} items; specify 1 to {PATHS_MAX} paths",
            paths.len()
        )));
    }
    let (caller, services) = (call.ca_caller()?, call.services.clone());
    let data = call.scan(|view, _, budget| {
        let settings = services.settings();
        let inquiry = Inquiry { state: view.state, settings: &settings, caller: &caller, budget };
        let mut data = Map::new();
        for path in &paths {
            let capabilities = json!(inquiry.capabilities(path.trim_matches('/'))?);
            if paths.len() == 1 {
                data.insert("capabilities".to_owned(), capabilities.clone());
            }
            data.insert(path.clone(), capabilities);
        }
        Ok(Value::Object(data))
    });
    let data = data.await?;
    Ok(Frame::default().around_and_beside(call, &data))
}

struct Inquiry<'a> {
    state: &'a State,
    settings: &'a Settings,
    caller: &'a CaCaller,
    budget: Budget<'a>,
}

impl Inquiry<'_> {
    fn capabilities(&self, path: &str) -> Result<Vec<&'static str>, Exhausted> {
        self.budget.check()?;
        let findings = match resolve(self.state, self.account(), path) {
            Some(Mounted { name, engine }) => {
                let rest = path[name.len()..].trim_start_matches('/');
                match engine {
                    Engine::Kv(version) => self.in_key_value_mount(name, version, rest)?,
                    Engine::Credentials => self.of_credential(name, rest),
                    Engine::Pki => self.of_ca(name, rest)?,
                }
            }
            None => of_system_path(path),
        };
        let mut names: Vec<_> =
            findings.into_iter().filter_map(|(name, has)| has.then_some(name)).collect();
        names.sort_unstable();
        Ok(if names.is_empty() { vec!["deny"] } else { names })
    }

    fn in_key_value_mount(
        &self,
        mount: &str,
        version: MountVersion,
        rest: &str,
    ) -> Result<Findings, Exhausted> {
        let (endpoint, rest) = match version {
            MountVersion::V1 => ("", rest),
            MountVersion::V2 => rest.split_once('/').unwrap_or((rest, "")),
        };
        let is_built_in = mount == BUILT_IN_MOUNT;
        let parts = [if is_built_in { "" } else { mount }, rest];
        let name = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
        let path = KvPath::new(self.account(), &name).ok();
        let on_folder =
            |privilege: &str| path.as_ref().is_some_and(|path| self.may(privilege, &path.folder()));
        let has_list = version == MountVersion::V1 || endpoint == "metadata";
        let is_narrow =
            path.as_ref().is_some_and(|path| kv::has_narrow_privileges(self.state, path));
        let listing: &[&str] =
            if is_narrow { &["read", "list"] } else { &["read", "execute", "update"] };
        let lists = has_list
            && (listing.iter().copied().any(on_folder)
                || self.lists_key_below(&name, is_narrow)?);
        let mut findings = vec![("list", lists)];
        let Some(path) = &path else { return Ok(findings) };
        if rest.is_empty() {
            if endpoint == "config" {
                findings.push(("read", kv::may_read_settings(self.state, self.subject(), path)));
                findings.push(("update", kv::may_configure(self.state, self.subject(), path)));
            }
            return Ok(findings);
        }
        let keys = || kv::variables(self.state, path).map(|(_, id)| id);
        let may =
            |privilege: &str| on_folder(privilege) || keys().any(|id| self.may(privilege, id));
        let reads = may("execute");
        let adds = kv::may_add_keys(self.state, self.subject(), path);
        let sees = if is_narrow {
            kv::may_inspect(self.state, self.subject(), "metadata", path)
        } else {
            adds || on_folder("read") || keys().any(|id| is_visible(self.state, self.subject(), id))
        };
        let [writes_data, patches, deletes, destroys, manages] =
            ["write", "patch", "delete", "destroy", "manage"]
                .map(|one| kv::may_change(self.state, self.subject(), one, path));
        let writes = [("create", adds), ("update", writes_data), ("delete", deletes)];
        match (version, endpoint) {
            (MountVersion::V1, _) => {
                findings.push(("read", reads));
                findings.extend(writes.into_iter().filter(|_| !is_built_in));
            }
            (MountVersion::V2, "data") => {
                findings.extend([("read", reads), ("patch", patches)]);
                findings.extend(writes);
            }
            (MountVersion::V2, "metadata") => {
                findings.extend([("read", sees), ("delete", manages)]);
                let [edits, merges] = [false, true].map(|is_patch| {
                    kv::may_write_metadata(self.state, self.subject(), path, is_patch)
                });
                findings.extend([("create", edits), ("update", edits), ("patch", merges)]);
            }
            (MountVersion::V2, "subkeys") => findings.push(("read", reads)),
            (MountVersion::V2, "delete" | "undelete" | "destroy") => {
                findings.push(("update", destroys));
            }
            (MountVersion::V2, _) => {}
        }
        Ok(findings)
    }

    fn lists_key_below(&self, path: &str, is_narrow: bool) -> Result<bool, Exhausted> {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let ids = self.state.variables_from(self.account(), &prefix);
        for id in ids.take_while(|id| id.identifier().starts_with(&prefix)) {
            self.budget.check()?;
            if is_visible(self.state, self.subject(), id) && (!is_narrow || self.may("read", id)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn of_credential(&self, mount: &str, rest: &str) -> Findings {
        let (action, name) = rest.split_once('/').unwrap_or((rest, ""));
        if action == "static-creds" {
            let reads = ["username", "password"].into_iter().all(|key| {
                let id = format!("{mount}/{name}/{key}");
                ResourceId::new(self.account().clone(), ResourceKind::Variable, &id)
                    .is_ok_and(|id| self.may("execute", &id))
            });
            return vec![("read", reads)];
        }
        let is_sts = action == "sts";
        let usable = variable::of_role(self.account(), mount, name).filter(|id| {
            self.may("execute", id) && variable::is_dynamic(self.settings, self.state, id)
        });
        let is_aws =
            usable.as_ref().is_some_and(|id| !variable::has_database_issuer(self.state, id));
        vec![("read", is_aws || usable.is_some() && !is_sts), ("update", is_aws)]
    }

    fn of_ca(&self, name: &str, rest: &str) -> Result<Findings, Exhausted> {
        let ca = CaId { account: self.account().clone(), name: name.to_owned() };
        let rest = rest.strip_prefix("issuer/default/").unwrap_or(rest);
        Ok(vec![match rest.split_once('/').unwrap_or((rest, "")) {
            (privilege @ ("sign" | "issue"), profile) => {
                ("update", check_profile(self.state, self.caller, &ca, profile, privilege).is_ok())
            }
            ("revoke", _) => ("update", self.reaches_certificate(&ca, "revoke")?),
            ("certs", _) => ("list", self.reaches_certificate(&ca, "read")?),
            // The certificates and the CRL of a CA are public.
            _ => ("read", true),
        }])
    }

    /// Whether the caller has a privilege on a CA, or can use it on one of the CA's certificates.
    fn reaches_certificate(&self, ca: &CaId, privilege: &str) -> Result<bool, Exhausted> {
        if ca.resource().is_ok_and(|id| self.may(privilege, &id)) {
            return Ok(true);
        }
        for (_, record) in self.state.service_cas().certificates(ca) {
            self.budget.check()?;
            if record.requested_by.as_ref() == Some(&self.caller.role)
                || privilege == "revoke"
                    && has_privilege(self.state, self.subject(), privilege, ca, &record.profile)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn may(&self, privilege: &str, resource: &ResourceId) -> bool {
        is_allowed(self.state, self.subject(), privilege, resource)
    }

    fn subject(&self) -> Subject<'_> {
        Subject { role: &self.caller.role, groups: &self.caller.groups }
    }

    fn account(&self) -> &AccountName {
        self.caller.role.account()
    }
}

/// The paths that every token can use.
fn of_system_path(path: &str) -> Findings {
    const READ: [&str; 3] = ["auth/token/lookup-self", "sys/mounts", "sys/internal/ui/mounts"];
    const UPDATE: [&str; 9] = [
        "auth/token/create",
        "auth/token/renew-self",
        "auth/token/revoke-self",
        "sys/capabilities-self",
        "sys/leases/lookup",
        "sys/leases/renew",
        "sys/leases/revoke",
        "sys/renew",
        "sys/revoke",
    ];
    vec![("read", READ.contains(&path)), ("update", UPDATE.contains(&path))]
}
