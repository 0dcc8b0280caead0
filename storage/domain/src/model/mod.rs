//! What is replicated and stored, as plain data: rows, commands, events, outcomes, and the types of each feature.

pub mod access_request;
pub mod annotation;
pub mod audit;
pub mod cluster;
pub mod cluster_ca;
pub mod command;
pub mod derived;
pub mod effect;
pub mod event;
pub mod factor;
pub mod feature_level;
pub mod issuer;
pub mod journal;
pub mod keys;
pub mod kv;
pub mod lease;
pub mod outcome;
pub mod pki;
pub mod records;
pub mod recovery_set;
pub mod retention_time;
pub mod secret_id;
pub mod site;
pub mod stage;
pub(crate) mod subject;
pub mod user;
