//! Turns YAML nodes into typed policy statements and validates their attributes. Ids stay as
//! written; [`super::resolve`] makes them absolute.

use std::cell::Cell;
use std::collections::{HashMap, HashSet};

use conclave_domain::model::annotation;
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::text::excerpt;
use ipnet::IpNet;

use super::error::{ParseRejection, PolicyError};
use super::node_type::NodeType;
use super::scalar::{ScalarType, infer_type};
use super::statement::{GrantMember, RecordStatement, Reference, Statement};
use super::warning_list::WarningList;
use super::yaml::{YamlNodeId, YamlTree, YamlValue, reject};
use super::{cidr, limits};

/// The annotation with the lifetime of a value in seconds.
pub(super) const TTL_ANNOTATION: &str = annotation::DYNAMIC_TTL;

/// The kinds that `!resource` can declare. A role needs its own tag, and a public key belongs to the declaration of its
/// user, because any branch could otherwise add a key for that user.
const GENERIC_KINDS: [ResourceKind; 3] =
    [ResourceKind::Configuration, ResourceKind::Variable, ResourceKind::Webservice];

/// Parses all statements of a document.
pub(super) fn statements(tree: &YamlTree<'_>) -> Result<Vec<Statement>, PolicyError> {
    statements_with_warnings(tree, &mut WarningList::default())
}

/// As [`statements`], and warns about missing values that Conjur accepts.
pub(super) fn statements_with_warnings(
    tree: &YamlTree<'_>,
    warnings: &mut WarningList,
) -> Result<Vec<Statement>, PolicyError> {
    let mut statements = Vec::new();
    let Some(root) = tree.root() else { return Ok(statements) };
    let node = tree.node(root);
    let mut reader = StatementReader {
        tree,
        warnings,
        visited: 0,
        visit_limit: visit_limit_of(tree),
        bytes_read: Cell::new(0),
    };
    match &node.value {
        YamlValue::Sequence(_) if node.tag.is_none() => reader.entries(root, 1, &mut statements)?,
        YamlValue::Sequence(_) => {
            return Err(reject(ParseRejection::UnexpectedSequence, node.location));
        }
        YamlValue::Mapping(_) => {
            return Err(reject(ParseRejection::UnexpectedMapping, node.location));
        }
        YamlValue::Scalar { text, .. } => {
            if !text.is_empty() || node.tag.is_some() {
                return Err(reject(ParseRejection::UnexpectedScalar, node.location));
            }
        }
    }
    Ok(statements)
}

/// A parsed node.
enum ParsedNode {
    Statement(Statement),
    Member(GrantMember),
    /// `!role`, allowed only for roles.
    Role(Reference),
    /// `!resource` or `!folder`, allowed only for resources.
    Resource(Reference),
}

/// The kind of reference that an attribute expects.
#[derive(Clone, Copy)]
struct ExpectedReference {
    /// The attribute.
    field: &'static str,
    /// The type of a node without a tag.
    implied: Option<NodeType>,
    /// The expected type in error messages.
    expected: &'static str,
}

const ROLE_TYPE: Option<NodeType> = Some(NodeType::Role);

struct StatementReader<'r, 't> {
    tree: &'r YamlTree<'t>,
    warnings: &'r mut WarningList,
    visited: usize,
    visit_limit: usize,
    bytes_read: Cell<usize>,
}

/// The attributes of a node, collected before its object is built.
#[derive(Default)]
struct NodeAttributes {
    id: String,
    account: Option<String>,
    kind: Option<String>,
    owner: Option<Reference>,
    annotations: Vec<(String, String)>,
    ttl_is_number: bool,
    implied_annotations: Vec<(&'static str, String)>,
    restricted_to: Vec<IpNet>,
    public_keys: Vec<(String, String)>,
    layers: Vec<Reference>,
    body: Vec<Statement>,
    roles: Vec<Reference>,
    members: Vec<GrantMember>,
    privileges: Vec<String>,
    resources: Vec<Reference>,
    record: Option<Reference>,
    member_role: Option<Reference>,
    admin: bool,
}

fn singular(attribute: &str) -> &str {
    attribute.strip_suffix('s').unwrap_or(attribute)
}

/// How many nodes may be visited. Never less than the tree has, if there are no aliases.
fn visit_limit_of(tree: &YamlTree<'_>) -> usize {
    let aliased = limits::ALIASED_NODES + limits::ALIASED_FACTOR * tree.len();
    aliased.min(limits::NODES_MAX)
}

impl<'r, 't> StatementReader<'r, 't> {
    /// Counts a visited node, because aliases can make a small tree very large.
    fn visit(&mut self, node: YamlNodeId, depth: usize) -> Result<(), PolicyError> {
        self.visited += 1;
        if self.visited > self.visit_limit {
            return Err(self.reject(node, ParseRejection::AliasesMultiply(self.visit_limit)));
        }
        if depth > limits::DEPTH_MAX {
            return Err(self.reject(node, ParseRejection::TooDeep));
        }
        Ok(())
    }

    /// Counts the text of a scalar before it is copied, because aliases can repeat a long one.
    fn read_text(&self, node: YamlNodeId, text: &'r str) -> Result<&'r str, PolicyError> {
        self.bytes_read.update(|bytes| bytes + text.len());
        if self.bytes_read.get() > limits::TEXT_BYTES_MAX {
            return Err(self.reject(node, ParseRejection::ExpandsTooMuch));
        }
        Ok(text)
    }

    fn reject(&self, node: YamlNodeId, rejection: ParseRejection) -> PolicyError {
        reject(rejection, self.tree.node(node).location)
    }

    /// Parses the entries of a sequence and flattens nested sequences.
    fn entries(
        &mut self,
        sequence: YamlNodeId,
        depth: usize,
        statements: &mut Vec<Statement>,
    ) -> Result<(), PolicyError> {
        let tree = self.tree;
        self.visit(sequence, depth)?;
        let YamlValue::Sequence(items) = &tree.node(sequence).value else {
            return Err(self.reject(sequence, ParseRejection::UnexpectedScalar));
        };
        for &item in items {
            let node = tree.node(item);
            match &node.value {
                YamlValue::Sequence(_) => {
                    if node.tag.is_some() {
                        return Err(self.reject(item, ParseRejection::UnexpectedSequence));
                    }
                    self.entries(item, depth + 1, statements)?;
                }
                YamlValue::Scalar { text, plain, .. } if node.tag.is_none() => {
                    self.visit(item, depth)?;
                    let text = self.read_text(item, text)?;
                    let kind = if *plain { infer_type(text).type_name() } else { "String" };
                    statements.push(Statement::BareScalar(format!("{text:?}:{kind}")));
                }
                YamlValue::Scalar { .. } | YamlValue::Mapping(_) => {
                    let statement = match self.parse_node(item, None, depth + 1)? {
                        ParsedNode::Statement(statement) => statement,
                        ParsedNode::Member(_) => {
                            return Err(self.reject(item, ParseRejection::NotAStatement("Member")));
                        }
                        ParsedNode::Role(_) => {
                            return Err(self.reject(item, ParseRejection::NotAStatement("Role")));
                        }
                        ParsedNode::Resource(name) if name.kind == ResourceKind::Folder => {
                            return Err(self.reject(item, ParseRejection::MisplacedFolder));
                        }
                        ParsedNode::Resource(_) => {
                            return Err(
                                self.reject(item, ParseRejection::NotAStatement("Resource"))
                            );
                        }
                    };
                    statements.push(statement);
                }
            }
        }
        Ok(())
    }

    /// The type of a node: that of its tag, or the implied one.
    fn node_type(
        &self,
        node: YamlNodeId,
        implied: Option<NodeType>,
    ) -> Result<Option<NodeType>, PolicyError> {
        match &self.tree.node(node).tag {
            None => Ok(implied),
            Some(tag) => match NodeType::from_tag(tag) {
                Some(form) => Ok(Some(form)),
                None => Err(self.reject(node, ParseRejection::UnknownTag(tag.clone()))),
            },
        }
    }

    /// Parses a scalar or mapping.
    fn parse_node(
        &mut self,
        node: YamlNodeId,
        implied: Option<NodeType>,
        depth: usize,
    ) -> Result<ParsedNode, PolicyError> {
        let tree = self.tree;
        self.visit(node, depth)?;
        let Some(form) = self.node_type(node, implied)? else {
            return Err(self.reject(node, ParseRejection::NoType));
        };
        let mut draft = NodeAttributes::default();
        let mut seen = HashSet::new();
        match &tree.node(node).value {
            YamlValue::Scalar { text, is_multiline: broken, .. } => {
                if *broken {
                    return Err(
                        self.reject(node, ParseRejection::UnexpectedLineBreak(text.to_string()))
                    );
                }
                match form {
                    NodeType::Record(_)
                    | NodeType::Folder
                    | NodeType::Role
                    | NodeType::Resource => {
                        self.read_text(node, text)?.clone_into(&mut draft.id);
                    }
                    NodeType::Grant
                    | NodeType::Revoke
                    | NodeType::Permit
                    | NodeType::Deny
                    | NodeType::Delete
                    | NodeType::Member
                    | NodeType::AutomaticRole => {
                        if !text.is_empty() {
                            return Err(self.reject(node, ParseRejection::UnexpectedScalar));
                        }
                    }
                }
            }
            YamlValue::Sequence(_) => {
                return Err(self.reject(node, ParseRejection::UnexpectedSequence));
            }
            YamlValue::Mapping(pairs) => {
                for &(key, value) in pairs {
                    let name = self.key(key)?;
                    if !seen.insert(name) {
                        let rejection = ParseRejection::DuplicateAttribute(name.to_owned());
                        return Err(self.reject(key, rejection));
                    }
                    self.visit(value, depth + 1)?;
                    if form.operands().contains(&singular(name)) && self.is_null(value) {
                        return Err(self.reject(key, ParseRejection::NoValue(name.to_owned())));
                    }
                    self.attribute(form, &mut draft, key, name, value, depth + 1)?;
                }
            }
        }
        self.check_operands(node, form, &seen)?;
        self.finish(node, form, draft)
    }

    /// An incomplete removal is an error, because its author would believe that the access is gone.
    fn check_operands(
        &mut self,
        node: YamlNodeId,
        form: NodeType,
        attributes: &HashSet<&str>,
    ) -> Result<(), PolicyError> {
        let is_missing = |operand: &&str| !attributes.iter().any(|name| singular(name) == *operand);
        let Some(missing) = form.operands().iter().copied().find(is_missing) else { return Ok(()) };
        if matches!(form, NodeType::Revoke | NodeType::Deny) {
            return Err(self.reject(node, ParseRejection::NoValue(missing.to_owned())));
        }
        let line = self.tree.node(node).location.line;
        self.warnings.add(|| {
            format!(
                "The statement on line {line} has no effect because it has no '{missing}'. Add the \
                 attribute, or remove the statement."
            )
        });
        Ok(())
    }

    fn key(&self, key: YamlNodeId) -> Result<&'r str, PolicyError> {
        let tree: &'r YamlTree<'t> = self.tree;
        match &tree.node(key).value {
            YamlValue::Scalar { text, .. } => self.read_text(key, text),
            YamlValue::Sequence(_) => Err(self.reject(key, ParseRejection::UnexpectedSequence)),
            YamlValue::Mapping(_) => Err(self.reject(key, ParseRejection::UnexpectedMapping)),
        }
    }

    /// Parses one attribute. This `match` defines the attributes of each type.
    fn attribute(
        &mut self,
        form: NodeType,
        draft: &mut NodeAttributes,
        key: YamlNodeId,
        name: &'r str,
        value: YamlNodeId,
        depth: usize,
    ) -> Result<(), PolicyError> {
        use ResourceKind::{Group, Host, HostFactory, Policy, User, Variable};
        match (form, name) {
            (
                NodeType::Record(_) | NodeType::Folder | NodeType::Role | NodeType::Resource,
                "id",
            ) => {
                draft.id = self.string("id", value)?;
            }
            (
                NodeType::Record(_) | NodeType::Folder | NodeType::Role | NodeType::Resource,
                "account",
            ) => {
                draft.account = Some(self.string("account", value)?);
            }
            (NodeType::Role | NodeType::Resource, "kind") => {
                draft.kind = Some(self.string("kind", value)?);
            }
            (NodeType::Record(_) | NodeType::Resource, "owner") => {
                let expected_reference =
                    ExpectedReference { field: "owner", implied: None, expected: "Role" };
                draft.owner = Some(self.reference(expected_reference, value, depth)?);
            }
            (NodeType::Record(_) | NodeType::Resource, "annotations") => {
                (draft.annotations, draft.ttl_is_number) = self.annotations(value)?;
            }
            (NodeType::Record(Policy), "body") => self.body(value, depth, &mut draft.body)?,
            (NodeType::Record(User), "uidnumber") => {
                let number = self.integer("uidnumber", value)?;
                draft.implied_annotations.push((annotation::CONJUR_UIDNUMBER, number));
            }
            (NodeType::Record(Group), "gidnumber") => {
                let number = self.integer("gidnumber", value)?;
                draft.implied_annotations.push((annotation::CONJUR_GIDNUMBER, number));
            }
            (NodeType::Record(Variable), "kind") => {
                let text = self.string("kind", value)?;
                draft.implied_annotations.push((annotation::CONJUR_KIND, text));
            }
            (NodeType::Record(Variable), "mime_type") => {
                let text = self.string("mime_type", value)?;
                draft.implied_annotations.push((annotation::CONJUR_MIME_TYPE, text));
            }
            (NodeType::Record(User), "public_key" | "public_keys") => {
                let mut positions = HashMap::new();
                for leaf in self.flatten(value, depth)? {
                    let key = self.text("public_key", leaf)?;
                    let words: Vec<&str> = key.split_whitespace().collect();
                    let [_, _, name] = words[..] else {
                        return Err(self.reject(leaf, ParseRejection::PublicKey));
                    };
                    let at = *positions.entry(name.to_owned()).or_insert(draft.public_keys.len());
                    if let Some((_, earlier)) = draft.public_keys.get_mut(at) {
                        earlier.clone_from(&key);
                        let (name, line) = (excerpt(name), self.tree.node(leaf).location.line);
                        self.warnings.add(|| {
                            format!(
                                "The public key on line {line} replaces an earlier one named '{name}'. \
                                 To keep both, give them different names."
                            )
                        });
                    } else {
                        draft.public_keys.push((name.to_owned(), key.clone()));
                    }
                }
            }
            (NodeType::Record(User | Host), "restricted_to") => {
                if self.is_null(value) {
                    let line = self.tree.node(key).location.line;
                    self.warnings.add(|| {
                        format!(
                            "Attribute 'restricted_to' on line {line} has no value, so it restricts \
                             nothing. Specify the addresses, or use [] to allow all addresses."
                        )
                    });
                }
                for leaf in self.flatten(value, depth)? {
                    let net = cidr::parse(self.scalar("restricted_to", "CIDR", leaf)?)
                        .map_err(|rejection| self.reject(leaf, rejection))?;
                    if !draft.restricted_to.contains(&net) {
                        draft.restricted_to.push(net);
                    }
                }
            }
            (NodeType::Record(HostFactory), "role") => {
                // Accepted and ignored, as in Conjur.
                let expected_reference =
                    ExpectedReference { field: "role", implied: ROLE_TYPE, expected: "Role" };
                self.reference(expected_reference, value, depth)?;
            }
            (NodeType::Record(HostFactory), "layer" | "layers") => {
                let implied = Some(NodeType::Record(ResourceKind::Layer));
                let expected_reference =
                    ExpectedReference { field: "layer", implied, expected: "Layer" };
                draft.layers.extend(self.references(expected_reference, value, depth)?);
            }
            (
                NodeType::Grant | NodeType::Revoke | NodeType::Permit | NodeType::Deny,
                "role" | "roles",
            ) => {
                let expected_reference =
                    ExpectedReference { field: "role", implied: ROLE_TYPE, expected: "Role" };
                draft.roles.extend(self.references(expected_reference, value, depth)?);
            }
            (NodeType::Grant | NodeType::Revoke, "member" | "members") => {
                for leaf in self.flatten(value, depth)? {
                    draft.members.push(self.member(leaf, depth + 1)?);
                }
            }
            (NodeType::Permit | NodeType::Deny, "privilege" | "privileges") => {
                for leaf in self.flatten(value, depth)? {
                    draft.privileges.push(self.string("privilege", leaf)?);
                }
            }
            (NodeType::Permit | NodeType::Deny, "resource" | "resources") => {
                let implied = Some(NodeType::Resource);
                let expected_reference =
                    ExpectedReference { field: "resource", implied, expected: "Resource" };
                draft.resources.extend(self.references(expected_reference, value, depth)?);
            }
            (NodeType::Delete, "record") => {
                let expected_reference =
                    ExpectedReference { field: "record", implied: None, expected: "Record" };
                draft.record = Some(self.reference(expected_reference, value, depth)?);
            }
            (NodeType::Member, "role") => {
                let expected_reference =
                    ExpectedReference { field: "role", implied: ROLE_TYPE, expected: "Role" };
                draft.member_role = Some(self.reference(expected_reference, value, depth)?);
            }
            (NodeType::Member, "admin") => draft.admin = self.boolean("admin", value)?,
            (NodeType::AutomaticRole, "record" | "role_name" | "id" | "account") => {}
            _ => {
                let name = name.to_owned();
                let rejection = ParseRejection::NoSuchAttribute { name, form: form.name() };
                return Err(self.reject(key, rejection));
            }
        }
        Ok(())
    }

    /// Builds the object from its attributes.
    fn finish(
        &self,
        node: YamlNodeId,
        form: NodeType,
        draft: NodeAttributes,
    ) -> Result<ParsedNode, PolicyError> {
        let location = self.tree.node(node).location;
        let nothing = |expected, field: &str| {
            let (field, got) = (field.to_owned(), "NilClass".to_owned());
            reject(ParseRejection::WrongType { expected, field, got }, location)
        };
        let (roles, privileges, resources) = (draft.roles, draft.privileges, draft.resources);
        Ok(match form {
            NodeType::Record(kind) => {
                let mut annotations = draft.annotations;
                for (name, value) in draft.implied_annotations {
                    if !annotations.iter().any(|(explicit, _)| explicit == name) {
                        annotations.push((name.to_owned(), value));
                    }
                }
                ParsedNode::Statement(Statement::Record(Box::new(RecordStatement {
                    name: Reference { node, location, kind, id: draft.id, account: draft.account },
                    owner: draft.owner,
                    annotations,
                    ttl_is_number: draft.ttl_is_number,
                    restricted_to: draft.restricted_to,
                    public_keys: draft.public_keys,
                    layers: draft.layers,
                    body: draft.body,
                })))
            }
            NodeType::Folder => {
                let (kind, id, account) = (ResourceKind::Folder, draft.id, draft.account);
                ParsedNode::Resource(Reference { node, location, kind, id, account })
            }
            NodeType::Role | NodeType::Resource => {
                let text = draft
                    .kind
                    .ok_or_else(|| self.reject(node, ParseRejection::NoKind(form.name())))?;
                let kind: ResourceKind = text
                    .replace('-', "_")
                    .parse()
                    .map_err(|_| self.reject(node, ParseRejection::UnknownKind(text)))?;
                let name = Reference { node, location, kind, id: draft.id, account: draft.account };
                if form == NodeType::Role {
                    ParsedNode::Role(name)
                } else if GENERIC_KINDS.contains(&kind) {
                    ParsedNode::Statement(Statement::Record(Box::new(RecordStatement {
                        name,
                        owner: draft.owner,
                        annotations: draft.annotations,
                        ttl_is_number: draft.ttl_is_number,
                        restricted_to: Vec::new(),
                        public_keys: Vec::new(),
                        layers: Vec::new(),
                        body: Vec::new(),
                    })))
                } else {
                    ParsedNode::Resource(name)
                }
            }
            NodeType::Member => ParsedNode::Member(GrantMember {
                role: draft.member_role.ok_or_else(|| nothing("Role", "role"))?,
                admin: draft.admin,
            }),
            NodeType::Grant => {
                ParsedNode::Statement(Statement::Grant { roles, members: draft.members })
            }
            NodeType::Revoke => {
                let members = draft.members.into_iter().map(|member| member.role).collect();
                ParsedNode::Statement(Statement::Revoke { roles, members })
            }
            NodeType::Permit => {
                ParsedNode::Statement(Statement::Permit { roles, privileges, resources })
            }
            NodeType::Deny => {
                ParsedNode::Statement(Statement::Deny { roles, privileges, resources })
            }
            NodeType::Delete => ParsedNode::Statement(Statement::Delete {
                record: draft.record.ok_or_else(|| nothing("Record", "record"))?,
            }),
            NodeType::AutomaticRole => {
                return Err(self.reject(node, ParseRejection::AutomaticRole));
            }
        })
    }

    fn body(
        &mut self,
        value: YamlNodeId,
        depth: usize,
        statements: &mut Vec<Statement>,
    ) -> Result<(), PolicyError> {
        let tree = self.tree;
        let node = tree.node(value);
        match &node.value {
            YamlValue::Sequence(_) if node.tag.is_none() => self.entries(value, depth, statements),
            YamlValue::Scalar { .. } if self.is_null(value) => Ok(()),
            YamlValue::Scalar { .. } => Err(self.reject(value, ParseRejection::UnexpectedScalar)),
            YamlValue::Sequence(_) => Err(self.reject(value, ParseRejection::UnexpectedSequence)),
            YamlValue::Mapping(_) => {
                Err(self.reject(value, ParseRejection::AttributeIsMapping("body".to_owned())))
            }
        }
    }

    /// Parses annotations. Also returns whether `dynamic/ttl` is an integer.
    fn annotations(
        &mut self,
        value: YamlNodeId,
    ) -> Result<(Vec<(String, String)>, bool), PolicyError> {
        let tree = self.tree;
        let node = tree.node(value);
        let pairs = match &node.value {
            YamlValue::Mapping(pairs) if node.tag.is_none() => pairs,
            YamlValue::Sequence(items) if items.is_empty() => return Ok((Vec::new(), false)),
            YamlValue::Scalar { .. } if self.is_null(value) => return Ok((Vec::new(), false)),
            YamlValue::Mapping(_) | YamlValue::Sequence(_) | YamlValue::Scalar { .. } => {
                return Err(self.wrong_type("hash", "annotations", value));
            }
        };
        let mut seen = HashSet::with_capacity(pairs.len());
        let mut annotations = Vec::with_capacity(pairs.len());
        let mut ttl_is_number = false;
        for &(key, value) in pairs {
            let name = self.key(key)?;
            if !seen.insert(name) {
                let rejection = ParseRejection::DuplicateAttribute(name.to_owned());
                return Err(self.reject(key, rejection));
            }
            self.visit(value, 0)?;
            let node = tree.node(value);
            let text = match &node.value {
                YamlValue::Scalar { .. } if node.tag.is_some() => {
                    return Err(self.wrong_type("string", name, value));
                }
                YamlValue::Scalar { text, plain, .. } => {
                    let text = self.read_text(value, text)?;
                    if *plain { infer_type(text).into_text(text) } else { text.to_owned() }
                }
                YamlValue::Sequence(_) => {
                    let rejection = ParseRejection::AttributeIsSequence(name.to_owned());
                    return Err(self.reject(value, rejection));
                }
                YamlValue::Mapping(_) => {
                    let rejection = ParseRejection::AttributeIsMapping(name.to_owned());
                    return Err(self.reject(value, rejection));
                }
            };
            ttl_is_number |=
                name == TTL_ANNOTATION && matches!(self.scalar_type(value), ScalarType::Integer(_));
            annotations.push((name.to_owned(), text));
        }
        Ok((annotations, ttl_is_number))
    }

    /// The values of an attribute that takes a single value or a list. Nested lists are flattened.
    fn flatten(&mut self, value: YamlNodeId, depth: usize) -> Result<Vec<YamlNodeId>, PolicyError> {
        let tree = self.tree;
        self.visit(value, depth)?;
        if self.is_null(value) {
            return Ok(Vec::new());
        }
        let node = tree.node(value);
        let YamlValue::Sequence(items) = &node.value else { return Ok(vec![value]) };
        if node.tag.is_some() {
            return Err(self.reject(value, ParseRejection::UnexpectedSequence));
        }
        let mut leaves = Vec::with_capacity(items.len());
        for &item in items {
            match &tree.node(item).value {
                YamlValue::Sequence(_) => leaves.extend(self.flatten(item, depth + 1)?),
                YamlValue::Scalar { .. } | YamlValue::Mapping(_) => {
                    self.visit(item, depth)?;
                    leaves.push(item);
                }
            }
        }
        Ok(leaves)
    }

    fn references(
        &mut self,
        expected_reference: ExpectedReference,
        value: YamlNodeId,
        depth: usize,
    ) -> Result<Vec<Reference>, PolicyError> {
        let leaves = self.flatten(value, depth)?;
        leaves.into_iter().map(|leaf| self.reference(expected_reference, leaf, depth + 1)).collect()
    }

    /// A reference to one role, resource, record or layer.
    fn reference(
        &mut self,
        expected_reference: ExpectedReference,
        value: YamlNodeId,
        depth: usize,
    ) -> Result<Reference, PolicyError> {
        let wrong = |reader: &Self| {
            reader.wrong_type(expected_reference.expected, expected_reference.field, value)
        };
        let node = self.tree.node(value);
        let named_by_tag = node.tag.is_some();
        let bare_layer = expected_reference.implied == Some(NodeType::Record(ResourceKind::Layer));
        match &node.value {
            YamlValue::Sequence(_) => return Err(wrong(self)),
            YamlValue::Scalar { .. } if !named_by_tag && (!bare_layer || self.is_null(value)) => {
                return Err(wrong(self));
            }
            YamlValue::Mapping(_) if !named_by_tag && expected_reference.implied.is_none() => {
                let rejection =
                    ParseRejection::AttributeIsMapping(expected_reference.field.to_owned());
                return Err(self.reject(value, rejection));
            }
            YamlValue::Scalar { .. } | YamlValue::Mapping(_) => {}
        }
        let name = match self.parse_node(value, expected_reference.implied, depth)? {
            ParsedNode::Statement(Statement::Record(record)) => record.name,
            ParsedNode::Role(name) | ParsedNode::Resource(name)
                if name.kind == ResourceKind::Folder
                    && expected_reference.expected != "Resource" =>
            {
                return Err(self.reject(value, ParseRejection::MisplacedFolder));
            }
            ParsedNode::Role(name) if expected_reference.expected != "Resource" => name,
            ParsedNode::Resource(name) if expected_reference.expected != "Role" => name,
            ParsedNode::Statement(_)
            | ParsedNode::Role(_)
            | ParsedNode::Resource(_)
            | ParsedNode::Member(_) => {
                return Err(wrong(self));
            }
        };
        let fits = match expected_reference.expected {
            "Role" => name.kind.is_role(),
            "Layer" => name.kind == ResourceKind::Layer,
            _ => true,
        };
        if fits { Ok(name) } else { Err(wrong(self)) }
    }

    fn member(&mut self, value: YamlNodeId, depth: usize) -> Result<GrantMember, PolicyError> {
        let untagged_scalar = matches!(
            self.tree.node(value),
            crate::yaml::YamlNode { tag: None, value: YamlValue::Scalar { .. }, .. }
        );
        if untagged_scalar {
            return Err(self.wrong_type("Member", "member", value));
        }
        match self.parse_node(value, Some(NodeType::Member), depth)? {
            ParsedNode::Member(member) => Ok(member),
            ParsedNode::Statement(Statement::Record(record)) if record.name.kind.is_role() => {
                Ok(GrantMember { role: record.name, admin: false })
            }
            ParsedNode::Role(role) if role.kind.is_role() => Ok(GrantMember { role, admin: false }),
            ParsedNode::Resource(name) if name.kind == ResourceKind::Folder => {
                Err(self.reject(value, ParseRejection::MisplacedFolder))
            }
            ParsedNode::Statement(_) | ParsedNode::Role(_) | ParsedNode::Resource(_) => {
                Err(self.wrong_type("Member", "member", value))
            }
        }
    }

    /// The text of a scalar attribute of any type.
    fn scalar(
        &self,
        field: &str,
        expected: &'static str,
        value: YamlNodeId,
    ) -> Result<&'r str, PolicyError> {
        let tree: &'r YamlTree<'t> = self.tree;
        let node = tree.node(value);
        match &node.value {
            YamlValue::Scalar { text, .. } if node.tag.is_none() => self.read_text(value, text),
            YamlValue::Mapping(_) if node.tag.is_none() => {
                Err(self.reject(value, ParseRejection::AttributeIsMapping(field.to_owned())))
            }
            YamlValue::Scalar { .. } | YamlValue::Sequence(_) | YamlValue::Mapping(_) => {
                Err(self.wrong_type(expected, field, value))
            }
        }
    }

    /// The type of a scalar; quoted ones are strings.
    fn scalar_type(&self, value: YamlNodeId) -> ScalarType {
        match &self.tree.node(value).value {
            YamlValue::Scalar { text, plain: true, .. } => infer_type(text),
            YamlValue::Scalar { .. } | YamlValue::Sequence(_) | YamlValue::Mapping(_) => {
                ScalarType::Text
            }
        }
    }

    fn is_null(&self, value: YamlNodeId) -> bool {
        let node = self.tree.node(value);
        node.tag.is_none() && self.scalar_type(value) == ScalarType::Null
    }

    /// A string, possibly with several lines.
    fn text(&self, field: &str, value: YamlNodeId) -> Result<String, PolicyError> {
        let text = self.scalar(field, "string", value)?;
        match self.scalar_type(value) {
            ScalarType::Text => Ok(text.to_owned()),
            ScalarType::Integer(_)
            | ScalarType::Float(_)
            | ScalarType::Boolean(_)
            | ScalarType::Null
            | ScalarType::Date => Err(self.wrong_type("string", field, value)),
        }
    }

    /// A string on a single line, such as a name.
    fn string(&self, field: &str, value: YamlNodeId) -> Result<String, PolicyError> {
        let text = self.text(field, value)?;
        match &self.tree.node(value).value {
            YamlValue::Scalar { is_multiline: true, .. } => {
                Err(self.reject(value, ParseRejection::UnexpectedLineBreak(text)))
            }
            YamlValue::Scalar { .. } | YamlValue::Sequence(_) | YamlValue::Mapping(_) => Ok(text),
        }
    }

    fn integer(&self, field: &str, value: YamlNodeId) -> Result<String, PolicyError> {
        self.scalar(field, "integer", value)?;
        match self.scalar_type(value) {
            ScalarType::Integer(number) => Ok(number),
            ScalarType::Text
            | ScalarType::Float(_)
            | ScalarType::Boolean(_)
            | ScalarType::Null
            | ScalarType::Date => Err(self.wrong_type("integer", field, value)),
        }
    }

    fn boolean(&self, field: &str, value: YamlNodeId) -> Result<bool, PolicyError> {
        let text = self.scalar(field, "boolean", value)?;
        match self.scalar_type(value) {
            ScalarType::Boolean(answer) => Ok(answer),
            ScalarType::Text if text == "true" => Ok(true),
            ScalarType::Text if text == "false" => Ok(false),
            ScalarType::Text
            | ScalarType::Integer(_)
            | ScalarType::Float(_)
            | ScalarType::Null
            | ScalarType::Date => Err(self.wrong_type("boolean", field, value)),
        }
    }

    fn wrong_type(&self, expected: &'static str, field: &str, value: YamlNodeId) -> PolicyError {
        let got = match self.node_type(value, None) {
            Err(unknown_tag) => return unknown_tag,
            Ok(Some(form)) => form.name(),
            Ok(None) => match &self.tree.node(value).value {
                YamlValue::Scalar { .. } => self.scalar_type(value).type_name(),
                YamlValue::Sequence(_) => "Array",
                YamlValue::Mapping(_) => "Hash",
            },
        };
        let (field, got) = (field.to_owned(), got.to_owned());
        self.reject(value, ParseRejection::WrongType { expected, field, got })
    }
}
