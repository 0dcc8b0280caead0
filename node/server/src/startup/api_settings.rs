//! The settings of the HTTP API, from the configuration and the environment.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::settings::{
    Clouds, Kubernetes, LdapDefaults, OutboundProxy, Settings, UserPasswords,
};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::Secret;

use crate::config::{CloudsConfig, Config, OutboundProxyConfig, environment};

/// Settings of the HTTP API for the node of that name.
///
/// # Errors
/// When a configured file cannot be read.
pub fn settings(config: &Config, node_name: &str) -> Result<Settings, Failure> {
    Ok(Settings {
        node_name: node_name.to_owned(),
        trusted_proxies: config.api.trusted_proxies.clone(),
        authenticators: config.api.authenticators.clone(),
        host_factories_enabled: config.api.host_factories_enabled,
        dynamic_secrets_enabled: config.api.dynamic_secrets_enabled,
        seed_accounts: config.api.seed_accounts.clone(),
        cluster_accounts: [&config.api.cluster_accounts[..], &config.api.operator_accounts]
            .concat(),
        operator_accounts: config.api.operator_accounts.clone(),
        user_token_seconds: config.api.user_token_seconds,
        host_token_seconds: config.api.host_token_seconds,
        waiting_per_client_max: config.api.waiting_per_client_max,
        certificates_per_host_max: config.api.certificates_per_host_max,
        group_depth_max: config.api.group_depth_max,
        outbound_networks: config.api.outbound_networks.clone(),
        outbound_proxy: outbound_proxy(&config.api.outbound_proxy)?,
        jwt_missing_issuer_ignored: config.api.jwt_missing_issuer_ignored,
        clouds: cloud_settings(&config.api.clouds)?,
        ldap: ldap_fallback(config.api.ldap_plain_allowed),
        kubernetes: kubernetes(config)?,
        staleness_max: config.reads.max_staleness,
        staleness_unhealthy: config.reads.unhealthy_after,
        staleness_degraded: Settings::default().staleness_degraded.min(config.reads.max_staleness),
        forward_writes: config.reads.forward_writes,
        health_ok_for: config.api.health_ok_for,
        policy_rules: config.policy.rules,
        policy_wait_max: config.policy.load_wait,
        ignored_changes_header: config.policy.ignored_changes_header,
        effective_policy_max: config.policy.effective_max,
        user_passwords: UserPasswords::new(
            environment::user_passwords()
                .into_iter()
                .map(|(name, value)| (name, Secret::new(value.as_bytes().to_vec())))
                .collect(),
        ),
        connect: config.connect.settings(),
        vault_account: config.certificates.vault_account.clone(),
        vault_token_seconds: config.certificates.vault_token_seconds,
        console: config.console.clone(),
        dns_server: config.certificates.dns_server,
        ..Settings::default()
    })
}

fn cloud_settings(config: &CloudsConfig) -> Result<Clouds, Failure> {
    Ok(Clouds {
        sts_uri: config.sts_uri.clone(),
        google_uri: config.google_uri.clone(),
        authorities: read_authorities("api.clouds_ca_file", config.ca_file.as_deref())?,
    })
}

fn outbound_proxy(config: &OutboundProxyConfig) -> Result<Option<OutboundProxy>, Failure> {
    if config.is_unsupported {
        tracing::warn!("HTTPS_PROXY is not an http:// or https:// URL and is ignored");
    }
    let Some(url) = config.url.clone() else { return Ok(None) };
    let authorities = read_authorities("api.outbound_proxy_ca_file", config.ca_file.as_deref())?;
    Ok(Some(OutboundProxy { url, except: config.no_proxy.clone(), authorities }))
}

/// Reads the file that a key of the configuration names.
fn read_authorities(key: &str, path: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(path) = path else { return Ok(None) };
    let what = format!("cannot read the certificates of {key}, {}", path.display());
    std::fs::read_to_string(path).context(Exit::Configuration, what).map(Some)
}

fn kubernetes(config: &Config) -> Result<Kubernetes, Failure> {
    let env = environment::KubernetesEnvironment::read();
    let defaults = Kubernetes::default();
    let exec_time_max = match env.exec_timeout.as_deref().map(str::parse::<u64>) {
        None => defaults.exec_time_max,
        Some(Ok(seconds @ 1..=60)) => Duration::from_secs(seconds),
        Some(_) => {
            let text =
                format!("{} must be a number of seconds from 1 to 60", environment::EXEC_TIMEOUT);
            return Err(Failure::new(Exit::Configuration, text));
        }
    };
    Ok(Kubernetes {
        account: config.api.account.clone(),
        api_url: env.api_url,
        exec_time_max,
        ..defaults
    })
}

fn ldap_fallback(plain_allowed: bool) -> LdapDefaults {
    let env = environment::LdapEnvironment::read();
    LdapDefaults {
        uri: env.uri,
        base: env.base,
        bind_dn: env.bind_dn,
        bind_password: env
            .bind_password
            .map(|password| Arc::new(Secret::new(password.as_bytes().to_vec()))),
        filter: env.filter,
        plain_allowed,
    }
}
