//! Tests of the HTTP API from outside: the real router over the real rules and an in-memory state
//! store. Consensus is replaced by a lock.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod all_routes;
mod audit;
mod aws_credentials;
mod azure;
mod batch_wait;
mod budgets;
mod cert;
mod certificate_inventory;
mod change_summaries;
mod consistency;
mod console;
mod console_identity;
mod credential_matrix;
mod crl_listener;
mod delegation;
mod disk_space;
mod dynamic_issuers;
mod dynamic_policy;
mod events;
mod examples;
mod folder_routes;
mod fuzz;
mod gcp;
#[expect(dead_code, reason = "some of it is only for the other tiers")]
mod harness;
mod health;
mod history;
mod host_factories;
mod iam;
mod idempotency;
mod ignored_fields;
mod incarnations;
mod inherited_access;
mod jwt;
mod k8s;
mod kv;
mod ldap_dry_run;
mod leases;
mod limits;
mod listener;
#[expect(dead_code, reason = "some of it is only for the other tiers")]
mod mocks;
mod negative;
mod oidc;
mod openapi;
mod out_of_sync;
mod outages;
mod outbound_proxy;
mod paging;
mod panics;
mod past;
mod permission_matrix;
mod policies;
mod provider_quirks;
mod random_requests;
mod requests;
mod revocation;
mod scenario;
mod second_factors;
mod secret_ids;
mod secret_values;
mod seeds;
mod session_keys;
mod sites;
mod spiffe;
mod staged_changes;
mod temporary_access;
mod token_groups;
mod tokens;
mod undo;
mod users;
mod vault_logins;
mod vault_tokens;
