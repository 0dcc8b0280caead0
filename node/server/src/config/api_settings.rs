//! The settings of the HTTP API, from the configuration and the environment.

use std::path::Path;
use std::sync::Arc;

use conclave_api_core::settings::{
    Clouds, ConsoleSettings, Kubernetes, LdapDefaults, OutboundProxy, Settings, UserPasswords,
};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_policy::PolicyRules;
use conclave_policy::effective::RenderLimits;
use conclave_storage::seal::Secret;

use super::checked::Config;
use super::console::ConsoleConfig;
use super::environment::{self, KubernetesEnvironment, LdapEnvironment};

impl Config {
    /// The settings of the HTTP API.
    ///
    /// # Errors
    /// When a configured file cannot be read.
    pub fn api_settings(&self) -> Result<Settings, Failure> {
        let secret = |text: &str| Secret::new(text.as_bytes().to_vec());
        let passwords = self.sources.environment.user_passwords();
        let ldap = LdapEnvironment::read();
        Ok(self.applied_to(Settings {
            outbound_proxy: self.outbound_proxy()?,
            clouds: Clouds {
                sts_uri: self.api.sts_uri.clone(),
                google_uri: self.api.google_uri.clone(),
                authorities: read_authorities(
                    "api.clouds_ca_file",
                    self.api.clouds_ca_file.as_deref(),
                )?,
            },
            ldap: LdapDefaults {
                uri: ldap.uri,
                base: ldap.base,
                bind_dn: ldap.bind_dn,
                bind_password: ldap.bind_password.map(|password| Arc::new(secret(&password))),
                filter: ldap.filter,
                plain_allowed: false,
            },
            kubernetes: kubernetes()?,
            user_passwords: UserPasswords::new(
                passwords.map(|(name, text)| (name.to_owned(), secret(text))).collect(),
            ),
            ..Settings::default()
        }))
    }

    /// Replaces those settings of the HTTP API for which no file must be read.
    pub(crate) fn applied_to(&self, base: Settings) -> Settings {
        let Self { api, reads, policy, .. } = self;
        let ConsoleConfig { enabled, account, log_in, passkey_origins, passkey_rp_id, files } =
            self.console.clone();
        Settings {
            node_name: self.node.name.clone(),
            trusted_proxies: api.trusted_proxies.clone(),
            authenticators: api.authenticators.clone(),
            host_factories_enabled: api.host_factories_enabled,
            dynamic_secrets_enabled: api.dynamic_secrets_enabled,
            seed_accounts: api.seed_accounts.clone(),
            cluster_accounts: [&api.cluster_accounts[..], &api.operator_accounts].concat(),
            operator_accounts: api.operator_accounts.clone(),
            user_token_seconds: api.user_token_seconds,
            host_token_seconds: api.host_token_seconds,
            waiting_per_client_max: api.waiting_per_client_max,
            certificates_per_host_max: api.certificates_per_host_max,
            group_depth_max: api.group_depth_max,
            outbound_networks: api.outbound_networks.clone(),
            jwt_missing_issuer_ignored: api.jwt_missing_issuer_ignored,
            ldap: LdapDefaults { plain_allowed: api.ldap_plain_allowed, ..base.ldap },
            kubernetes: Kubernetes { account: api.account.clone(), ..base.kubernetes },
            staleness_max: reads.max_staleness,
            staleness_unhealthy: reads.unhealthy_after,
            staleness_degraded: Settings::default().staleness_degraded.min(reads.max_staleness),
            forward_writes: reads.forward_writes,
            voters_url: reads.voters_url.clone(),
            health_ok_for: api.health_ok_for,
            policy_rules: PolicyRules {
                users_in_root_only: policy.users_in_root_only,
                hosts_need_api_key_annotation: !policy.authn_api_key_default,
                // The HTTP API sets the rest, depending on its issuers.
                ..PolicyRules::default()
            },
            policy_wait_max: policy.load_wait,
            ignored_changes_header: policy.ignored_changes_header,
            effective_policy_max: RenderLimits {
                depth: policy.effective_depth_max,
                rows: policy.effective_rows_max,
            },
            connect: self.connect.settings(),
            vault_account: self.vault.account.clone(),
            vault_token_seconds: self.vault.token_seconds,
            vault_host_token_seconds_max: self.vault.host_token_seconds_max,
            vault_hides_forbidden_paths: self.vault.hides_forbidden_paths,
            vault_renewal_needs_lease: self.vault.renewal_needs_lease,
            console: ConsoleSettings {
                enabled,
                account,
                log_in,
                passkey_origins,
                passkey_rp_id,
                files,
            },
            dns_server: self.acme.dns_server,
            ..base
        }
    }

    fn outbound_proxy(&self) -> Result<Option<OutboundProxy>, Failure> {
        let Some(url) = &self.api.outbound_proxy else {
            if self.sources.environment.proxy().is_some() {
                tracing::warn!("HTTPS_PROXY is not an http:// or https:// URL and is ignored");
            }
            return Ok(None);
        };
        let authorities = read_authorities(
            "api.outbound_proxy_ca_file",
            self.api.outbound_proxy_ca_file.as_deref(),
        )?;
        Ok(Some(OutboundProxy {
            url: url.0.clone(),
            except: self.api.outbound_proxy_except.join(","),
            authorities,
        }))
    }
}

/// Reads the file that a key of the configuration names.
fn read_authorities(key: &str, path: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(path) = path else { return Ok(None) };
    let what = format!("cannot read the certificates of {key}, {}", path.display());
    std::fs::read_to_string(path).context(Exit::Configuration, what).map(Some)
}

fn kubernetes() -> Result<Kubernetes, Failure> {
    let (env, defaults) = (KubernetesEnvironment::read(), Kubernetes::default());
    let given = env.exec_timeout.as_deref().map(environment::parse_exec_timeout).transpose();
    let exec_time_max =
        given.context(Exit::Configuration, "environment")?.unwrap_or(defaults.exec_time_max);
    Ok(Kubernetes { api_url: env.api_url, exec_time_max, ..defaults })
}
