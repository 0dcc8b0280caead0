//! What a host's annotations or id require of the pod that logs in as it. Pure.

use conclave_domain::model::annotation::{self, short_name};
use conclave_domain::types::id::RoleId;

use super::names::{is_dns_label, is_object_name, parse_selector};
use crate::attempt::Denied;

/// The container that gets the certificate by default.
const DEFAULT_CONTAINER: &str = "authenticator";
const CONTAINER_NAME: &str = short_name(annotation::K8S_CONTAINER);
const NAMESPACE: &str = short_name(annotation::K8S_NAMESPACE);
const NAMESPACE_SELECTOR: &str = short_name(annotation::K8S_NAMESPACE_SELECTOR);
const SERVICE_ACCOUNT: &str = short_name(annotation::K8S_SERVICE_ACCOUNT);
const DEPLOYMENT: &str = short_name(annotation::K8S_DEPLOYMENT);
const DEPLOYMENT_CONFIG: &str = short_name(annotation::K8S_DEPLOYMENT_CONFIG);
const STATEFUL_SET: &str = short_name(annotation::K8S_STATEFUL_SET);
const POD: &str = short_name(annotation::K8S_POD);

/// The namespace that a pod must be in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NamespaceRequirement {
    Named(String),
    /// Any namespace with these labels.
    Labelled(Vec<(String, String)>),
}

/// The kind of workload that created a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkloadKind {
    Deployment,
    DeploymentConfig,
    StatefulSet,
}

impl WorkloadKind {
    /// By the name of an annotation, or of a part of an id, which has `_` for `-`.
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            DEPLOYMENT => Self::Deployment,
            DEPLOYMENT_CONFIG | "deployment_config" => Self::DeploymentConfig,
            STATEFUL_SET | "stateful_set" => Self::StatefulSet,
            _ => return None,
        })
    }
}

/// What a pod must match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PodRequirements {
    pub(super) namespace: NamespaceRequirement,
    /// The workload that created it, by kind and name.
    pub(super) workload: Option<(WorkloadKind, String)>,
    pub(super) service_account: Option<String>,
    pub(super) pod: Option<String>,
    pub(super) container: String,
}

impl PodRequirements {
    /// Reads the annotations of a host, by their names below `authn-k8s/`, and the container name
    /// below `kubernetes/`. If they require nothing of the pod, the last three parts of the host's
    /// id do.
    pub(super) fn from_annotations(
        annotations: &[(String, String)],
        container: Option<String>,
        service: &str,
        role: &RoleId,
    ) -> Result<Self, Denied> {
        let mut required = RequirementsBuilder::default();
        for is_for_service in [false, true] {
            let mut named = Vec::new();
            for (name, value) in annotations {
                let own = name.strip_prefix(service).and_then(|rest| rest.strip_prefix('/'));
                match own {
                    Some(own) if is_for_service && !own.contains('/') => named.push((own, value)),
                    None if !is_for_service && !name.contains('/') => named.push((name, value)),
                    _ => {}
                }
            }
            for (name, value) in named {
                required.set(name, value.trim())?;
            }
        }
        let container = required.container.take().or(container);
        let container = container.unwrap_or_else(|| DEFAULT_CONTAINER.to_owned());
        if !is_dns_label(container.trim()) {
            return Err(Denied::new(
                "CONJ00028E The container name annotation is not a valid name",
            ));
        }
        let container = container.trim().to_owned();
        if required == RequirementsBuilder::default() {
            return Self::from_host_id(role, container);
        }
        required.build(container)
    }

    /// Reads the last three parts of an id: namespace, kind and name. `*/*` allows any pod there.
    fn from_host_id(role: &RoleId, container: String) -> Result<Self, Denied> {
        let parts: Vec<&str> = role.identifier().split('/').collect();
        let [.., namespace, kind, name] = parts[..] else {
            let reason = "CONJ00048E Neither the annotations nor the host ID identify a pod";
            return Err(Denied::new(reason));
        };
        let mut required = RequirementsBuilder {
            namespace: Some(namespace.to_owned()),
            ..RequirementsBuilder::default()
        };
        match (kind, name) {
            ("*", "*") => {}
            ("service_account" | SERVICE_ACCOUNT, _) => {
                required.service_account = Some(name.to_owned());
            }
            (POD, _) => required.pod = Some(name.to_owned()),
            _ => {
                let workload = WorkloadKind::from_name(kind).ok_or_else(|| {
                    let reason =
                        format!("CONJ00041E '{kind}' is not a kind of Kubernetes workload");
                    Denied::new(reason)
                })?;
                required.workloads.push((workload, name.to_owned()));
            }
        }
        required.build(container)
    }
}

/// The requirements as written, before validation.
#[derive(Debug, Default, PartialEq, Eq)]
struct RequirementsBuilder {
    namespace: Option<String>,
    selector: Option<String>,
    workloads: Vec<(WorkloadKind, String)>,
    service_account: Option<String>,
    pod: Option<String>,
    container: Option<String>,
}

impl RequirementsBuilder {
    fn set(&mut self, name: &str, value: &str) -> Result<(), Denied> {
        let value = value.to_owned();
        match name {
            NAMESPACE => self.namespace = Some(value),
            NAMESPACE_SELECTOR => self.selector = Some(value),
            SERVICE_ACCOUNT => self.service_account = Some(value),
            POD => self.pod = Some(value),
            CONTAINER_NAME => self.container = Some(value),
            _ => {
                let workload =
                    WorkloadKind::from_name(name).filter(|_| !name.contains('_')).ok_or_else(
                        || Denied::new(format!("CONJ00050E Annotation '{name}' is not supported")),
                    )?;
                self.workloads.retain(|(known, _)| *known != workload);
                self.workloads.push((workload, value));
            }
        }
        Ok(())
    }

    fn build(self, container: String) -> Result<PodRequirements, Denied> {
        let namespace = match (self.namespace, self.selector) {
            (Some(name), None) if is_dns_label(&name) => NamespaceRequirement::Named(name),
            (Some(_), None) => {
                return Err(Denied::new("CONJ00023E The required namespace is not a valid name"));
            }
            (None, Some(text)) => {
                NamespaceRequirement::Labelled(parse_selector(&text).ok_or_else(|| {
                    Denied::new("CONJ00094E The selector is not a list of key=value pairs")
                })?)
            }
            (Some(_), Some(_)) | (None, None) => {
                return Err(Denied::new(format!(
                    "CONJ00131E Exactly one of '{NAMESPACE}' and '{NAMESPACE_SELECTOR}' is \
                     required"
                )));
            }
        };
        let mut workloads = self.workloads.into_iter();
        let workload = workloads.next();
        if workloads.next().is_some() {
            let reason = "CONJ00055E Only one of 'deployment', 'deployment-config' and 'stateful-set' \
                       may be set";
            return Err(Denied::new(reason));
        }
        let names = [workload.as_ref().map(|(_, name)| name), self.service_account.as_ref()];
        for name in names.into_iter().chain([self.pod.as_ref()]).flatten() {
            if !is_object_name(name) {
                return Err(Denied::new(format!(
                    "CONJ00026E '{name}' is not a valid Kubernetes name"
                )));
            }
        }
        let Self { service_account, pod, .. } = self;
        Ok(PodRequirements { namespace, workload, service_account, pod, container })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requirements(id: &str, annotations: &[(&str, &str)]) -> Result<PodRequirements, String> {
        let role = format!("demo:host:{id}").parse().unwrap();
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let annotations: Vec<_> = annotations.iter().map(own).collect();
        PodRequirements::from_annotations(&annotations, None, "dev", &role)
            .map_err(|denied| denied.reason.chars().take(10).collect())
    }

    fn error_code(id: &str, annotations: &[(&str, &str)]) -> String {
        requirements(id, annotations).err().unwrap_or_default()
    }

    fn shop_requirements() -> PodRequirements {
        PodRequirements {
            namespace: NamespaceRequirement::Named("shop".to_owned()),
            workload: None,
            service_account: None,
            pod: None,
            container: "authenticator".to_owned(),
        }
    }

    #[test]
    fn service_annotations_override_general_ones() {
        assert_eq!(requirements("a", &[("namespace", "shop")]), Ok(shop_requirements()));
        assert_eq!(
            requirements("a", &[("namespace", "x"), ("dev/namespace", "shop")]),
            Ok(shop_requirements())
        );
        assert_eq!(
            requirements("a", &[("dev/namespace", "shop"), ("namespace", "x")]),
            Ok(shop_requirements())
        );
        assert_eq!(
            requirements("a", &[("dev/namespace", "shop"), ("prod/colour", "x")]),
            Ok(shop_requirements())
        );
        let all = [
            ("dev/namespace-label-selector", "team=shop"),
            ("dev/deployment", "web"),
            ("dev/service-account", "web"),
            ("dev/pod", "web-0"),
            ("dev/authentication-container-name", "app"),
        ];
        let found = requirements("a", &all).unwrap();
        assert_eq!(found.workload, Some((WorkloadKind::Deployment, "web".to_owned())));
        assert_eq!(found.container, "app");
        let labels = vec![("team".to_owned(), "shop".to_owned())];
        assert_eq!(found.namespace, NamespaceRequirement::Labelled(labels));
    }

    #[test]
    fn host_id_is_used_without_annotations() {
        assert_eq!(requirements("apps/shop/*/*", &[]), Ok(shop_requirements()));
        let container = [("authentication-container-name", "authenticator")];
        assert_eq!(requirements("shop/*/*", &container), Ok(shop_requirements()));
        for (kind, workload) in [
            ("deployment", WorkloadKind::Deployment),
            ("deployment_config", WorkloadKind::DeploymentConfig),
            ("stateful_set", WorkloadKind::StatefulSet),
        ] {
            let found = requirements(&format!("apps/shop/{kind}/web"), &[]).unwrap();
            assert_eq!(found.workload, Some((workload, "web".to_owned())));
        }
        let found = requirements("shop/service_account/web", &[]).unwrap();
        assert_eq!(found.service_account.as_deref(), Some("web"));
        assert_eq!(requirements("shop/pod/web-0", &[]).unwrap().pod.as_deref(), Some("web-0"));
    }

    #[test]
    fn missing_or_conflicting_requirements_are_refused() {
        for (id, annotations, expected) in [
            ("web", &[][..], "CONJ00048E"),
            ("a/b", &[], "CONJ00048E"),
            ("shop/colour/web", &[], "CONJ00041E"),
            ("shop/*/web", &[], "CONJ00041E"),
            ("*/*/*", &[], "CONJ00023E"),
            ("shop/deployment/*", &[], "CONJ00026E"),
            ("a", &[("dev/pod", "web")], "CONJ00131E"),
            ("a", &[("namespace", "x"), ("namespace-label-selector", "a=b")], "CONJ00131E"),
            ("a", &[("namespace", "")], "CONJ00023E"),
            ("a", &[("namespace", "*")], "CONJ00023E"),
            ("a", &[("namespace-label-selector", "")], "CONJ00094E"),
            ("a", &[("namespace-label-selector", "a!=b")], "CONJ00094E"),
            ("a", &[("namespace", "x"), ("dev/colour", "red")], "CONJ00050E"),
            ("a", &[("namespace", "x"), ("colour", "red")], "CONJ00050E"),
            ("a", &[("namespace", "x"), ("stateful_set", "red")], "CONJ00050E"),
            ("a", &[("namespace", "x"), ("deployment", "a"), ("stateful-set", "b")], "CONJ00055E"),
            ("a", &[("namespace", "x"), ("deployment", "")], "CONJ00026E"),
            ("a", &[("namespace", "x"), ("deployment", "../pods/a")], "CONJ00026E"),
            ("a", &[("namespace", "x"), ("service-account", "a/b")], "CONJ00026E"),
            ("a", &[("namespace", "x"), ("pod", "..")], "CONJ00026E"),
            ("a", &[("namespace", "x"), ("authentication-container-name", "")], "CONJ00028E"),
        ] {
            assert_eq!(error_code(id, annotations), expected, "{id} {annotations:?}");
        }
    }
}
