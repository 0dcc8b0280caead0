//! The certificate authorities of services: the one of the service mesh ([`mesh`]), and those that policy
//! declares ([`declared`]). The two differ in how they get their keys. They share everything else:
//! [`generation`] publishes a new key, [`authority`] opens and validates it, [`issuing`] signs with it, and
//! [`revocation`] revokes. [`service`] offers all of this to the HTTP API, and [`schedule`] tells the leader's
//! background job what is due.

mod authority;
pub(crate) mod cluster;
pub(crate) mod declared;
pub(crate) mod error;
mod generation;
mod issuing;
pub(crate) mod mesh;
pub(crate) mod revocation;
pub(crate) mod schedule;
mod service;

pub(crate) use service::CaService;
