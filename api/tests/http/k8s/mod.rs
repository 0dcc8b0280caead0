//! `authn-k8s`: pods get client certificates and log in with them; everything else is refused with
//! a reason in the audit log. `mocks/kubernetes` is the cluster; its containers run a real shell.

mod certificates;
mod failures;
mod fixture;
mod logins;
mod settings;
