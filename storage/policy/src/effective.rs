//! Renders the effective policy: a policy text that describes the current state of a branch,
//! whether it came from policy loads or from the API.
//!
//! Each record is in the body of the nearest policy above it, with an id relative to that policy; a
//! record with the same id as its policy has none. Grants are next to their role, permissions next
//! to their resource, and those of a folder in the nearest policy at or above its path. Public keys, credentials,
//! secrets and the built-in records of an account are left out.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Write as _;

use conclave_domain::access::admission::is_authenticator;
use conclave_domain::access::rbac::{admin_role, root_policy};
use conclave_domain::model::annotation;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};

use super::scalar::{ScalarType, infer_type};

/// Upper limit for the nesting of rendered policies.
pub const DEPTH_MAX: usize = 64;
/// Upper limit for the number of rendered resources, annotations and permissions.
pub const ROWS_MAX: usize = 100_000;

/// Limits for a rendered policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RenderLimits {
    /// Deepest nesting of policies below the requested one.
    pub depth: usize,
    /// Total number of resources, annotations and permissions.
    pub rows: usize,
}

impl Default for RenderLimits {
    fn default() -> Self {
        Self { depth: DEPTH_MAX, rows: ROWS_MAX }
    }
}

/// The policy exceeds a limit. `Display` is the message for the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "CONJ00164E Policy max allowed '{parameter}' = {allowed} exceeded. Value for policy is: {found}"
)]
pub struct RenderLimitExceeded {
    /// `depth` or `limit`.
    pub parameter: &'static str,
    /// The limit.
    pub allowed: usize,
    /// The actual value.
    pub found: usize,
}

/// A node of a rendered policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RenderedNode {
    /// Text.
    Text(String),
    /// A boolean.
    Bool(bool),
    /// A list of strings, written on one line in YAML.
    InlineList(Vec<String>),
    /// A list.
    List(Vec<RenderedNode>),
    /// Named values, in order.
    Fields(Vec<(Cow<'static, str>, RenderedNode)>),
    /// A value with its tag, without `!`. Fields that hold only an `id` may be written as that id.
    Tagged(&'static str, Box<RenderedNode>),
}

impl RenderedNode {
    fn tagged(tag: &'static str, inner: Self) -> Self {
        Self::Tagged(tag, Box::new(inner))
    }
}

/// Renders an existing policy: the statements of the root policy, or a single `!policy`. The members and permits of the
/// `!policy` itself are statements of its parent, and are left out.
///
/// # Errors
/// [`RenderLimitExceeded`] if it exceeds `bounds`.
pub fn render_policy(
    state: &State,
    policy: &ResourceId,
    bounds: RenderLimits,
) -> Result<Vec<RenderedNode>, RenderLimitExceeded> {
    render_with(state, policy, RenderOptions::default(), bounds)
}

/// What a client can choose about a rendered policy.
#[derive(Debug, Clone, Copy, Default)]
pub struct RenderOptions {
    /// Leaves out the records that are more than this many path segments below the policy.
    pub levels: Option<usize>,
    /// Orders the statements in a `!policy` as Conjur's JSON does, instead of by type.
    pub has_json_order: bool,
}

/// As [`render_policy`], with options.
///
/// # Errors
/// [`RenderLimitExceeded`] if the rendered part exceeds `bounds`.
pub fn render_with(
    state: &State,
    policy: &ResourceId,
    options: RenderOptions,
    bounds: RenderLimits,
) -> Result<Vec<RenderedNode>, RenderLimitExceeded> {
    let mut renderer = Renderer::new(state, policy, BodyExtras::default());
    renderer.has_json_order = options.has_json_order;
    if let Some(levels) = options.levels {
        renderer.keep_levels(levels);
    }
    renderer.check_limits(bounds)?;
    Ok(match renderer.rendered_policy {
        None => renderer.body(None),
        Some(_) => vec![renderer.record(policy)],
    })
}

/// Renders the statements inside a policy, so that they can be loaded into that same policy. Since a
/// replace deletes what is left out, they include `public_keys`, which are listed by user.
///
/// # Errors
/// [`RenderLimitExceeded`] if it exceeds `bounds`.
pub fn render_body(
    state: &State,
    policy: &ResourceId,
    public_keys: impl IntoIterator<Item = (String, Vec<String>)>,
    bounds: RenderLimits,
) -> Result<Vec<RenderedNode>, RenderLimitExceeded> {
    let declared = state.declared_by(policy);
    let granted = declared.memberships.into_iter().map(|key| key.role);
    let permitted = declared.permissions.into_iter().map(|key| key.resource);
    let required = declared
        .resources
        .into_iter()
        .chain(granted)
        .chain(permitted)
        .filter(|id| id != policy)
        .collect();
    let public_keys = public_keys.into_iter().collect();
    let renderer =
        Renderer::new(state, policy, BodyExtras { required, public_keys, is_editable: true });
    renderer.check_limits(bounds)?;
    Ok(renderer.body(renderer.rendered_policy))
}

/// What [`render_body`] adds to the effective policy.
#[derive(Default)]
struct BodyExtras {
    /// Records that must be rendered even if their IDs suggest another policy.
    required: BTreeSet<ResourceId>,
    public_keys: HashMap<String, Vec<String>>,
    is_editable: bool,
}

/// The policy in whose body a record is (`None` for the root policy), and its id there (empty if it
/// is the same as the policy's).
#[derive(Debug, Clone, PartialEq, Eq)]
struct BodyPosition<'a> {
    parent: Option<&'a str>,
    local_id: String,
}

struct Renderer<'a> {
    state: &'a State,
    policy: &'a ResourceId,
    /// The rendered policy; `None` for the root policy.
    rendered_policy: Option<&'a str>,
    /// The default owner in the root policy.
    owner_at_root: RoleId,
    /// All policies of the account except the root policy.
    policies: BTreeSet<&'a str>,
    /// Policies by the suffix of their users' logins.
    suffixes: HashMap<String, Vec<&'a str>>,
    /// The records in each body, by kind and id.
    bodies: BTreeMap<Option<&'a str>, Vec<&'a ResourceId>>,
    /// The folders whose permits are in each body.
    folders: BTreeMap<Option<&'a str>, Vec<&'a ResourceId>>,
    /// Records that are not shown, only their members and permissions: the built-in ones of the
    /// account, or the rendered policy.
    hidden: Vec<ResourceId>,
    extras: BodyExtras,
    has_json_order: bool,
}

/// The rendered kinds, in output order.
const KINDS: [(ResourceKind, &str); 8] = [
    (ResourceKind::User, "user"),
    (ResourceKind::Policy, "policy"),
    (ResourceKind::Variable, "variable"),
    (ResourceKind::Webservice, "webservice"),
    (ResourceKind::Host, "host"),
    (ResourceKind::Layer, "layer"),
    (ResourceKind::HostFactory, "host-factory"),
    (ResourceKind::Group, "group"),
];

/// The place of a statement in Conjur's JSON.
type JsonRank = (bool, bool, Id);

/// Records are in the order of their IDs, but host factories precede hosts, and users come last.
fn json_rank(id: &Id) -> JsonRank {
    let is_early = matches!(id.kind(), ResourceKind::Group | ResourceKind::HostFactory);
    (id.kind() == ResourceKind::User, !is_early, id.clone())
}

fn tag(kind: ResourceKind) -> Option<&'static str> {
    if kind == ResourceKind::Folder {
        return Some("folder");
    }
    KINDS.iter().find(|(known, _)| *known == kind).map(|(_, tag)| *tag)
}

impl<'a> Renderer<'a> {
    fn new(state: &'a State, policy: &'a ResourceId, extras: BodyExtras) -> Self {
        let account = policy.account();
        let root = root_policy(account);
        let admin = admin_role(account);
        let policies: BTreeSet<&str> = state
            .resources(Some(account), Some(ResourceKind::Policy))
            .map(|(id, _)| id.identifier())
            .filter(|path| *path != root.identifier())
            .collect();
        let mut suffixes: HashMap<String, Vec<&str>> = HashMap::new();
        for path in &policies {
            suffixes.entry(path.replace('/', "-")).or_default().push(path);
        }
        let top = (*policy != root).then(|| policy.identifier());
        let owner_at_root =
            state.resource(&root).map_or_else(|| admin.clone(), |record| record.owner.clone());
        let mut renderer = Self {
            state,
            policy,
            rendered_policy: top,
            owner_at_root,
            policies,
            suffixes,
            bodies: BTreeMap::new(),
            folders: BTreeMap::new(),
            hidden: if top.is_some() { vec![policy.clone()] } else { vec![root, admin] },
            extras,
            has_json_order: false,
        };
        for (kind, _) in KINDS {
            renderer.collect(kind);
        }
        for folder in state.folders(account) {
            let parent = renderer.position(folder).parent;
            if renderer.is_rendered(parent) {
                renderer.folders.entry(parent).or_default().push(folder);
            }
        }
        renderer
    }

    /// Counts as Conjur does: the root policy is at the level of its children, and a user at that of its policy.
    fn keep_levels(&mut self, levels: usize) {
        let level = |path: &str| path.matches('/').count();
        let deepest = self.rendered_policy.map_or(0, level) + levels;
        for (body, ids) in self.bodies.iter_mut().chain(&mut self.folders) {
            ids.retain(|id| {
                let is_user = id.kind() == ResourceKind::User;
                level(if is_user { body.unwrap_or_default() } else { id.identifier() }) <= deepest
            });
        }
    }

    /// Adds the records of a kind to their bodies.
    fn collect(&mut self, kind: ResourceKind) {
        let (state, account) = (self.state, self.policy.account());
        let mut found: Vec<&'a ResourceId> = Vec::new();
        match self.rendered_policy {
            // Users cannot be found by prefix, because a login does not start with the path.
            Some(top) if kind != ResourceKind::User => {
                let prefix = format!("{top}/");
                let below = state.resources(Some(account), Some(kind)).map(|(id, _)| id);
                found.extend(below.filter(|id| {
                    id.identifier().starts_with(&prefix)
                        || (kind != ResourceKind::Policy && id.identifier() == top)
                }));
            }
            _ => found.extend(state.resources(Some(account), Some(kind)).map(|(id, _)| id)),
        }
        for id in found {
            if self.hidden.contains(id) {
                continue;
            }
            let parent = self.position(id).parent;
            if self.is_rendered(parent) {
                self.bodies.entry(parent).or_default().push(id);
            }
        }
    }

    /// Whether a body is that of the rendered policy, or is nested in it.
    fn is_rendered(&self, body: Option<&str>) -> bool {
        self.rendered_policy.is_none_or(|top| {
            body.and_then(|body| body.strip_prefix(top))
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }

    fn rendered_records(&self) -> impl Iterator<Item = &'a ResourceId> {
        self.bodies.values().flatten().copied()
    }

    fn check_limits(&self, bounds: RenderLimits) -> Result<(), RenderLimitExceeded> {
        let depth = self
            .rendered_records()
            .filter(|id| id.kind() == ResourceKind::Policy)
            .map(|id| self.depth(id))
            .max()
            .unwrap_or(0);
        if depth > bounds.depth {
            return Err(RenderLimitExceeded {
                parameter: "depth",
                allowed: bounds.depth,
                found: depth,
            });
        }
        let top = self.rendered_policy.map(|_| self.policy);
        let rows = |id| 1 + self.state.annotations(id).count() + self.state.permissions(id).len();
        let found: usize = top.into_iter().chain(self.rendered_records()).map(rows).sum();
        let of_folders = self.folders.values().flatten().map(|id| self.state.permissions(id).len());
        let found = found + of_folders.sum::<usize>();
        if found > bounds.rows {
            return Err(RenderLimitExceeded { parameter: "limit", allowed: bounds.rows, found });
        }
        Ok(())
    }

    /// Nesting depth of a policy below the rendered one.
    fn depth(&self, policy: &ResourceId) -> usize {
        let mut depth = 1;
        let mut parent = self.position(policy).parent;
        while let Some(path) = parent.filter(|path| Some(*path) != self.rendered_policy) {
            depth += 1;
            parent = self.nearest_policy(path);
        }
        depth
    }

    /// The nearest policy above a path.
    fn nearest_policy(&self, path: &str) -> Option<&'a str> {
        path.rmatch_indices('/')
            .filter(|(at, _)| at + 1 < path.len())
            .find_map(|(at, _)| self.policies.get(&path[..at]).copied())
    }

    fn position(&self, id: &ResourceId) -> BodyPosition<'a> {
        let position = self.position_by_id(id);
        if !self.is_rendered(position.parent)
            && self.extras.required.contains(id)
            && let Some(local_id) =
                relative_path(id.kind(), id.identifier(), self.policy.identifier())
        {
            return BodyPosition { parent: self.rendered_policy, local_id };
        }
        position
    }

    fn position_by_id(&self, id: &ResourceId) -> BodyPosition<'a> {
        let identifier = id.identifier();
        let owner = self.state.resource(id).map(|resource| &resource.owner);
        let owns = |path: &str| {
            owner.is_some_and(|owner| {
                owner.kind() == ResourceKind::Policy && owner.identifier() == path
            })
        };
        if id.kind() == ResourceKind::User {
            // Several policies can have the same suffix; any of them gives the same login.
            let splits = identifier.rmatch_indices('@').filter(|(at, _)| *at > 0);
            let candidates: Vec<(usize, &'a str)> = splits
                .filter_map(|(at, _)| Some((at, self.suffixes.get(&identifier[at + 1..])?)))
                .flat_map(|(at, paths)| paths.iter().map(move |path| (at, *path)))
                .collect();
            let own = candidates.iter().find(|(_, path)| owns(path));
            if let Some((at, path)) = own.or(candidates.first()) {
                return BodyPosition { parent: Some(path), local_id: identifier[..*at].to_owned() };
            }
        } else if id.kind() == ResourceKind::Folder
            || (id.kind() != ResourceKind::Policy && owns(identifier))
        {
            // It belongs to the policy with the same id.
            if let Some(path) = self.policies.get(identifier) {
                return BodyPosition { parent: Some(path), local_id: String::new() };
            }
        }
        let parent =
            if id.kind() == ResourceKind::User { None } else { self.nearest_policy(identifier) };
        let local = match parent {
            Some(path) => identifier[path.len() + 1..].to_owned(),
            None => identifier.to_owned(),
        };
        BodyPosition { parent, local_id: local }
    }

    /// The statements of a body.
    fn body(&self, parent: Option<&'a str>) -> Vec<RenderedNode> {
        let records = self.bodies.get(&parent).map_or(&[][..], Vec::as_slice);
        let mut nodes: Vec<_> = records.iter().map(|id| (json_rank(id), self.record(id))).collect();
        let has_hidden =
            parent == self.rendered_policy && (parent.is_none() || self.extras.is_editable);
        let silent = self.hidden.iter().filter(|_| has_hidden);
        let mut about: Vec<&ResourceId> = silent.chain(records.iter().copied()).collect();
        about.extend(self.folders.get(&parent).into_iter().flatten().copied());
        about.sort_unstable();
        nodes.extend(about.iter().filter_map(|id| self.grant(id)));
        for id in about {
            nodes.extend(self.permits(id, parent).into_iter().map(|node| (json_rank(id), node)));
        }
        if self.has_json_order && parent.is_some() {
            nodes.sort_by(|a, b| a.0.cmp(&b.0));
        }
        nodes.into_iter().map(|(_, node)| node).collect()
    }

    fn record(&self, id: &ResourceId) -> RenderedNode {
        let BodyPosition { parent, local_id: local } = self.position(id);
        let mut fields: Vec<(Cow<'static, str>, RenderedNode)> = Vec::new();
        if !local.is_empty() {
            fields.push(("id".into(), RenderedNode::Text(local)));
        }
        let owner = self.state.resource(id).map(|resource| &resource.owner);
        if let Some(owner) = owner.filter(|owner| !self.is_default_owner(owner, parent)) {
            fields.push(("owner".into(), self.absolute_reference(owner)));
        }
        let mut annotations = Vec::new();
        for (name, annotation) in self.state.annotations(id) {
            // Loading the text would confirm what an upgrade has left for review.
            if self.extras.is_editable && annotation.policy.is_none() && is_authenticator(id) {
                continue;
            }
            let value = RenderedNode::Text(annotation.value.clone());
            match (id.kind(), name) {
                (ResourceKind::Variable, annotation::CONJUR_KIND) => {
                    fields.push(("kind".into(), value));
                }
                (ResourceKind::Variable, annotation::CONJUR_MIME_TYPE) => {
                    fields.push(("mime_type".into(), value));
                }
                _ => annotations.push((Cow::Owned(name.to_owned()), value)),
            }
        }
        if !annotations.is_empty() {
            fields.push(("annotations".into(), RenderedNode::Fields(annotations)));
        }
        let restricted = self.state.credential(id).map(|credential| &credential.restricted_to);
        if let Some(nets) = restricted.filter(|nets| !nets.is_empty()) {
            let ranges = nets.iter().map(ToString::to_string).collect();
            fields.push(("restricted_to".into(), RenderedNode::InlineList(ranges)));
        }
        if id.kind() == ResourceKind::User
            && let Some(keys) = self.extras.public_keys.get(id.identifier())
        {
            let keys = keys.iter().cloned().map(RenderedNode::Text).collect();
            fields.push(("public_keys".into(), RenderedNode::List(keys)));
        }
        if id.kind() == ResourceKind::HostFactory {
            let layers = self.layers(id).into_iter();
            let layers =
                layers.map(|(_, local)| RenderedNode::tagged("layer", RenderedNode::Text(local)));
            fields.push(("layers".into(), RenderedNode::List(layers.collect())));
        }
        if id.kind() == ResourceKind::Policy {
            let path = self.policies.get(id.identifier()).copied();
            fields.push(("body".into(), RenderedNode::List(self.body(path))));
        }
        RenderedNode::tagged(tag(id.kind()).unwrap_or("resource"), RenderedNode::Fields(fields))
    }

    /// Whether this is the default owner in a body.
    fn is_default_owner(&self, owner: &RoleId, body: Option<&str>) -> bool {
        match body {
            None => *owner == self.owner_at_root,
            Some(path) => {
                owner.kind() == ResourceKind::Policy
                    && owner.account() == self.policy.account()
                    && owner.identifier() == path
            }
        }
    }

    /// The layers that a host factory can refer to from its body, with their relative ids.
    fn layers(&self, factory: &RoleId) -> Vec<(RoleId, String)> {
        let parent = self.position(factory).parent;
        let memberships = self.state.memberships(factory).into_iter();
        memberships
            .filter(|(key, row)| {
                key.role.kind() == ResourceKind::Layer
                    && key.role.account() == factory.account()
                    && !key.ownership
                    && !row.admin_option
            })
            .filter_map(|(key, _)| {
                let path = key.role.identifier();
                let local = match parent {
                    None => path,
                    Some(parent) => match path.strip_prefix(parent)? {
                        "" => "",
                        rest => rest.strip_prefix('/')?,
                    },
                };
                let local = local.to_owned();
                Some((key.role, local))
            })
            .collect()
    }

    /// The `!grant` for a role's members, except its owner and host factories that list it as a
    /// layer. It has the rank of its first member.
    fn grant(&self, role: &RoleId) -> Option<(JsonRank, RenderedNode)> {
        if !role.kind().is_role() {
            return None;
        }
        let mut members = self.state.members(role);
        members.retain(|(key, row)| {
            let by_layers = key.member.kind() == ResourceKind::HostFactory
                && !row.admin_option
                && self.layers(&key.member).iter().any(|(layer, _)| layer == role);
            !key.ownership && !by_layers
        });
        let rank = members.iter().map(|(key, _)| json_rank(&key.member)).min()?;
        let members: Vec<RenderedNode> = members
            .into_iter()
            .map(|(key, row)| {
                let member = self.absolute_reference(&key.member);
                if !row.admin_option {
                    return member;
                }
                let fields =
                    vec![("role".into(), member), ("admin".into(), RenderedNode::Bool(true))];
                RenderedNode::tagged("member", RenderedNode::Fields(fields))
            })
            .collect();
        let fields = vec![
            ("role".into(), self.local_reference(role)),
            ("members".into(), RenderedNode::List(members)),
        ];
        Some((rank, RenderedNode::tagged("grant", RenderedNode::Fields(fields))))
    }

    /// The `!permit` statements of a resource, one for each role.
    fn permits(&self, resource: &ResourceId, parent: Option<&'a str>) -> Vec<RenderedNode> {
        let mut nodes = Vec::new();
        let mut privileges: BTreeMap<RoleId, Vec<String>> = BTreeMap::new();
        for (key, _) in self.state.permissions(resource) {
            privileges.entry(key.role).or_default().push(key.privilege);
        }
        for (role, mut privileges) in privileges {
            privileges.sort_unstable();
            let is_near = role.account() == self.policy.account()
                && tag(role.kind()).is_some()
                && !self.hidden.contains(&role)
                && self.position(&role).parent == parent;
            let named =
                if is_near { self.local_reference(&role) } else { self.absolute_reference(&role) };
            let fields = vec![
                ("role".into(), named),
                ("privileges".into(), RenderedNode::InlineList(privileges)),
                ("resource".into(), self.local_reference(resource)),
            ];
            nodes.push(RenderedNode::tagged("permit", RenderedNode::Fields(fields)));
        }
        nodes
    }

    /// A reference to a record from its own body. The rendered policy needs no id there.
    fn local_reference(&self, id: &Id) -> RenderedNode {
        let local =
            if self.rendered_policy == Some(id.identifier()) && id.kind() == ResourceKind::Policy {
                String::new()
            } else {
                self.position(id).local_id
            };
        RenderedNode::tagged(tag(id.kind()).unwrap_or("resource"), RenderedNode::Text(local))
    }

    /// An absolute reference to a role.
    fn absolute_reference(&self, role: &RoleId) -> RenderedNode {
        let kind = tag(role.kind()).unwrap_or("role");
        if role.account() != self.policy.account() {
            let fields = vec![
                ("account".into(), RenderedNode::Text(role.account().to_string())),
                ("id".into(), RenderedNode::Text(format!("/{}", role.identifier()))),
            ];
            return RenderedNode::tagged(kind, RenderedNode::Fields(fields));
        }
        let path = match (role.kind(), self.position(role)) {
            (ResourceKind::User, BodyPosition { parent: Some(parent), local_id: local }) => {
                format!("/{parent}/{local}")
            }
            _ => format!("/{}", role.identifier()),
        };
        RenderedNode::tagged(kind, RenderedNode::Text(path))
    }
}

/// The path by which the policy `branch` refers to a record; `None` if the record is outside it.
pub fn relative_path(kind: ResourceKind, identifier: &str, branch: &str) -> Option<String> {
    if branch == "root" {
        return Some(identifier.to_owned());
    }
    if kind == ResourceKind::User {
        // In the policy a/b, alice becomes alice@a-b, and c/alice becomes alice@a-b-c.
        let (name, inner) = identifier.rsplit_once(&format!("@{}", branch.replace('/', "-")))?;
        if inner.is_empty() {
            return Some(name.to_owned());
        }
        return Some(format!("{}/{name}", inner.strip_prefix('-')?));
    }
    match identifier.strip_prefix(branch)? {
        "" => Some(String::new()),
        inner => inner.strip_prefix('/').map(str::to_owned),
    }
}

/// Writes statements as a policy text in YAML.
pub fn to_yaml(statements: &[RenderedNode]) -> String {
    if statements.is_empty() {
        return "--- []\n".to_owned();
    }
    let mut text = String::from("---\n");
    write_list(&mut text, statements, 0);
    text
}

fn write_list(text: &mut String, items: &[RenderedNode], indent: usize) {
    for item in items {
        write_indent(text, indent);
        text.push('-');
        write_value(text, item, indent + 2);
    }
}

fn write_fields(text: &mut String, fields: &[(Cow<'static, str>, RenderedNode)], indent: usize) {
    for (name, field) in fields {
        write_indent(text, indent);
        write_scalar(text, name);
        text.push(':');
        // Lists are not indented below their key.
        let indent = if matches!(field, RenderedNode::List(_)) { indent } else { indent + 2 };
        write_value(text, field, indent);
    }
}

/// Writes a value after a `-`, a `:` or a tag, and ends the line.
fn write_value(text: &mut String, node: &RenderedNode, indent: usize) {
    match node {
        RenderedNode::Text(word) => {
            text.push(' ');
            write_scalar(text, word);
            text.push('\n');
        }
        RenderedNode::Bool(flag) => text.push_str(if *flag { " true\n" } else { " false\n" }),
        RenderedNode::InlineList(words) => {
            text.push_str(" [");
            for (at, word) in words.iter().enumerate() {
                text.push_str(if at == 0 { "" } else { ", " });
                write_scalar(text, word);
            }
            text.push_str("]\n");
        }
        RenderedNode::List(items) if items.is_empty() => text.push_str(" []\n"),
        RenderedNode::List(items) => {
            text.push('\n');
            write_list(text, items, indent);
        }
        RenderedNode::Fields(named) if named.is_empty() => text.push('\n'),
        RenderedNode::Fields(named) => {
            text.push('\n');
            write_fields(text, named, indent);
        }
        RenderedNode::Tagged(tag, inner) => {
            text.push_str(" !");
            text.push_str(tag);
            let mut inner: &RenderedNode = inner;
            if let RenderedNode::Fields(named) = inner
                && let [(name, only @ RenderedNode::Text(_))] = named.as_slice()
                && name == "id"
            {
                inner = only;
            }
            if matches!(inner, RenderedNode::Text(word) if word.is_empty()) {
                // Only a tag: the id is that of the enclosing policy.
                text.push('\n');
            } else {
                write_value(text, inner, indent);
            }
        }
    }
}

fn write_indent(text: &mut String, indent: usize) {
    text.extend(std::iter::repeat_n(' ', indent));
}

/// Writes a string, quoted unless it is certain to be parsed as the same string without quotes.
pub(super) fn write_scalar(text: &mut String, word: &str) {
    let plain = word.starts_with(|c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '_'))
        && word.chars().all(|c| c.is_ascii_alphanumeric() || "/_.@-+".contains(c))
        && infer_type(word) == ScalarType::Text;
    if plain {
        text.push_str(word);
        return;
    }
    text.push('"');
    for c in word.chars() {
        match c {
            '"' | '\\' => {
                text.push('\\');
                text.push(c);
            }
            '\n' => text.push_str("\\n"),
            '\t' => text.push_str("\\t"),
            '\r' => text.push_str("\\r"),
            // Escape control characters, and characters that YAML treats as a line break or
            // byte-order mark.
            c if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}') => {
                // Writing to a string cannot fail.
                let _infallible = write!(text, "\\u{:04x}", u32::from(c));
            }
            c => text.push(c),
        }
    }
    text.push('"');
}
