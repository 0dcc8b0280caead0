//! What decisions about service CAs have in common: their input, checks of rights, and rejections.

use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::model::outcome::reason::{self, Reason};
use crate::model::pki::command::CaEvent;
use crate::model::pki::issuance::SignedCertificate;
use crate::model::pki::records::{CaId, CertificateId, GenerationId, GenerationStatus};
use crate::model::records::Revision;
use crate::state::State;
use crate::state::pki::CaState;
use crate::types::id::{IDENTIFIER_BYTES_MAX, IdError, ResourceId};
use crate::types::time::Timestamp;

/// Longest certificate, and longest chain of a root.
pub(super) const CERTIFICATE_BYTES_MAX: usize = 64 << 10;

/// The input of a decision.
pub(crate) struct CaDecision<'a> {
    pub(crate) state: &'a State,
    pub(crate) at: Timestamp,
    pub(crate) actor: &'a Actor,
    /// Checks that the actor has a privilege on a resource.
    pub(crate) authorize: &'a dyn Fn(&str, &ResourceId) -> Result<(), Rejection>,
}

pub(super) type Events = Result<Vec<Event>, Rejection>;

impl CaDecision<'_> {
    pub(super) fn cas(&self) -> &CaState {
        self.state.service_cas()
    }

    pub(super) fn require_node(&self) -> Result<(), Rejection> {
        match self.actor {
            Actor::Node => Ok(()),
            Actor::Role(role) => Err(Rejection::Invalid(reason::cluster_only(role))),
        }
    }

    /// A node may do everything, also before the webservice of the CA exists.
    pub(super) fn authorize(&self, privilege: &str, ca: &CaId) -> Result<(), Rejection> {
        match self.actor {
            Actor::Node => Ok(()),
            Actor::Role(_) => (self.authorize)(privilege, &resource(ca.resource())?),
        }
    }

    /// A privilege on the profile or on the whole CA.
    pub(super) fn authorize_profile(
        &self,
        privilege: &str,
        ca: &CaId,
        profile: &str,
    ) -> Result<(), Rejection> {
        if *self.actor == Actor::Node {
            return Ok(());
        }
        let of_profile = resource(ca.profile_resource(profile))?;
        let Err(refusal) = (self.authorize)(privilege, &of_profile) else { return Ok(()) };
        let is_declared = self.state.resource(&of_profile).is_some();
        self.authorize(privilege, ca).map_err(|of_ca| if is_declared { refusal } else { of_ca })
    }

    /// Checks what holds for every certificate: an active generation, a new serial number, an end
    /// before its root's, and limits.
    pub(super) fn check_signed(
        &self,
        id: &CertificateId,
        certificate: &SignedCertificate,
    ) -> Result<(), Rejection> {
        let SignedCertificate { signed_by, names, not_before, not_after, der, .. } = certificate;
        let generation_id = GenerationId { ca: id.ca.clone(), number: signed_by.0 };
        let generation = self.cas().generation(&generation_id).filter(|generation| {
            generation.status == GenerationStatus::Active && generation.revision == signed_by.1
        });
        let Some(generation) = generation else { return Err(outdated(u64::from(signed_by.0))) };
        if self.cas().certificate(id).is_some() {
            let what = "certificate".to_owned();
            return Err(Rejection::Exists { what, id: id.serial.to_string() });
        }
        let is_valid = not_before < not_after && *not_after <= generation.material.not_after;
        if !is_valid
            || der.len() > CERTIFICATE_BYTES_MAX
            || names.len() > crate::model::pki::names::NAMES_MAX
        {
            let text = reason::certificate_out_of_bounds();
            return Err(Rejection::Invalid(text));
        }
        Ok(())
    }
}

#[expect(clippy::unnecessary_wraps, reason = "most commands end with it")]
pub(super) fn single(event: CaEvent) -> Events {
    Ok(vec![Event::ServiceCa(Box::new(event))])
}

pub(super) fn invalid(reason: Reason) -> Events {
    Err(Rejection::Invalid(reason))
}

/// The CA has changed since the command was prepared. Prepare it again.
pub(super) fn outdated(planned: u64) -> Rejection {
    Rejection::Stale { planned: Revision(planned), current: Revision(0) }
}

pub(super) fn resource(id: Result<ResourceId, IdError>) -> Result<ResourceId, Rejection> {
    id.map_err(|error| {
        Rejection::Invalid(match error {
            IdError::Identifier => reason::invalid_identifier(IDENTIFIER_BYTES_MAX),
            IdError::TooFewTokens(_)
            | IdError::Account(_)
            | IdError::Kind(_)
            | IdError::Folder(_) => Reason::from_text(error.to_string()),
        })
    })
}
