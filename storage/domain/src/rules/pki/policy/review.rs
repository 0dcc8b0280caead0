//! Finds mistakes in the policy of CAs, profiles and declared certificates. A load that adds a mistake is
//! refused, and a mistake that is already stored is shown in the status.

use super::annotations::Annotations;
use super::profile::{CaSettings, OWN_NAMES, Profile};
use super::trust::{declared_cas, root_of};
use crate::model::annotation;
use crate::model::annotation::value::is_same_ca_name;
use crate::model::feature_level;
use crate::model::pki::records::CaId;
use crate::state::State;
use crate::types::id::{AccountName, ResourceId, ResourceKind};
use crate::types::{duration, spelling};

/// Whether an annotation is in the namespaces that are reviewed.
pub fn is_reviewed(name: &str) -> bool {
    is_in(name, "ca") || is_in(name, "certificate")
}

/// Ignores case, so that `CA/ttl` is reported as a mistake.
fn is_in(name: &str, namespace: &str) -> bool {
    name.split_once('/').is_some_and(|(first, _)| first.eq_ignore_ascii_case(namespace))
}

/// The role of a resource in the policy of certificates.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Ca,
    Profile,
    Host,
    /// Any policy can declare a certificate.
    Policy,
    /// The policy that contains a CA's webservice.
    PolicyOfCa,
}

impl Place {
    fn of(id: &ResourceId) -> Option<Self> {
        let below = id.identifier().strip_prefix("conjur/").unwrap_or_default();
        if id.kind() == ResourceKind::Host {
            Some(Self::Host)
        } else if id.kind() == ResourceKind::Policy {
            Some(if below.ends_with("/ca") { Self::PolicyOfCa } else { Self::Policy })
        } else if CaId::of_webservice(id).is_some() {
            Some(Self::Ca)
        } else {
            (id.kind() == ResourceKind::Webservice && below.contains("/ca/"))
                .then_some(Self::Profile)
        }
    }

    fn valid_names(self) -> Vec<&'static str> {
        let of_webservice = |place| {
            let rows = annotation::declarations(annotation::CA_PREFIX);
            rows.filter(|row| row.place == place).map(|row| row.name).collect()
        };
        match self {
            Self::Ca => of_webservice(annotation::Place::CA),
            Self::Profile => of_webservice(annotation::Place::PROFILE),
            Self::Host => vec![OWN_NAMES],
            Self::Policy | Self::PolicyOfCa => {
                annotation::declarations(annotation::CERTIFICATE_PREFIX)
                    .map(|row| row.name)
                    .collect()
            }
        }
    }

    /// Elsewhere, users may have annotations of their own in these namespaces.
    fn reviews(self, name: &str) -> bool {
        match self {
            Self::Ca | Self::Profile | Self::PolicyOfCa => is_reviewed(name),
            Self::Host => is_in(name, "ca"),
            Self::Policy => is_in(name, "certificate"),
        }
    }
}

/// The mistakes in the annotations of a resource, one sentence each.
pub fn mistakes(state: &State, id: &ResourceId) -> Vec<String> {
    let Some(place) = Place::of(id).filter(|_| state.resource(id).is_some()) else {
        return Vec::new();
    };
    let names: Vec<&str> =
        state.annotations(id).map(|(name, _)| name).filter(|name| place.reviews(name)).collect();
    let has_current_rules = state.feature_level() >= feature_level::CERTIFICATE_RULES;
    let mut found: Vec<String> = names
        .iter()
        .filter_map(|name| check_name(place, name, &names, has_current_rules))
        .collect();
    let annotations = Annotations::of(state, id);
    let invalid = match place {
        Place::Ca => CaSettings::parse(&annotations).err(),
        Place::Profile => Profile::parse(&annotations).err(),
        Place::Policy | Place::PolicyOfCa => {
            annotations.duration(annotation::CERTIFICATE_TTL).err()
        }
        Place::Host => None,
    };
    found.extend(invalid.map(String::from));
    found
        .into_iter()
        .map(|mistake| format!("{} '{}': {mistake}", id.kind().as_str(), id.identifier()))
        .collect()
}

fn check_name(place: Place, name: &str, all: &[&str], has_current_rules: bool) -> Option<String> {
    let known_at =
        |place: Place| place.valid_names().into_iter().find(|known| is_same_ca_name(known, name));
    let Some(known) = known_at(place) else {
        return Some(if known_at(Place::Ca).is_some() {
            format!(
                "the annotation {name} has no effect here; move it to the CA's webservice, conjur/NAME/ca"
            )
        } else if known_at(Place::Profile).is_some() {
            format!(
                "the annotation {name} has no effect here; move it to a profile, conjur/NAME/ca/PROFILE"
            )
        } else {
            let names = if is_in(name, "ca") && place == Place::PolicyOfCa {
                Place::Ca.valid_names()
            } else {
                place.valid_names()
            };
            let nearest = spelling::nearest(name, names).unwrap_or_default();
            format!("the annotation {name:?} is unknown; the nearest valid name is {nearest}")
        });
    };
    let synonym =
        if name == annotation::CERTIFICATE_LIFE { annotation::CERTIFICATE_TTL } else { known };
    if synonym != name && all.contains(&synonym) {
        return Some(format!(
            "the annotations {name} and {synonym} are the same setting; remove one of them"
        ));
    }
    (!has_current_rules && (name != known || name == annotation::CA_ROOT)).then(|| {
        format!(
            "the annotation {name} requires feature level {}; upgrade all members of the \
             cluster first",
            feature_level::CERTIFICATE_RULES
        )
    })
}

/// The stored mistakes of a CA and its profiles, with the webservice of each.
pub fn mistakes_of_ca(state: &State, ca: &CaId) -> Vec<(ResourceId, String)> {
    let Some(webservice) = ca.resource().ok().filter(|_| !ca.is_reserved()) else {
        return Vec::new();
    };
    let prefix = format!("{}/", webservice.identifier());
    let below = state.resources_with_prefix(&ca.account, &prefix).map(|(id, _)| id);
    let all = std::iter::once(&webservice)
        .chain(below.filter(|id| id.kind() == ResourceKind::Webservice));
    all.flat_map(|id| mistakes(state, id).into_iter().map(|mistake| (id.clone(), mistake)))
        .collect()
}

/// What the author of a load must know about its effect on the CAs of an account.
pub fn warnings(before: &State, after: &State, account: &AccountName) -> Vec<String> {
    let mut warnings = Vec::new();
    let settings = |state: &State, ca: &CaId| CaSettings::read(state, ca).and_then(Result::ok);
    for (ca, _) in before.service_cas().cas_in(account) {
        let Some(Ok(old)) = CaSettings::read(before, ca) else { continue };
        let name = &ca.name;
        let anchor =
            |one: &CaSettings| (one.is_signed_outside, one.private_key.is_some(), one.has_own_root);
        match CaSettings::read(after, ca) {
            None => warnings.push(format!(
                "This load removes the CA '{name}'. It stops issuing certificates, and its keys are deleted after {} \
                 (ca/keep), or when its last certificate expires if that is later. Declare it again before then to keep them.",
                duration::describe(old.keep)
            )),
            Some(Ok(new)) if anchor(&new) != anchor(&old) => warnings.push(format!(
                "This load moves the CA '{name}' to another root. Clients reject its new certificates until they trust that root."
            )),
            Some(Ok(new))
                if new.is_signed_by_cluster()
                    && new.public_url.is_some()
                    && new.public_url != old.public_url =>
            {
                warnings.push(format!(
                    "This load changes ca/public-url of the CA '{name}'. The CA's own certificate gets the new CRL \
                     distribution point with its next key. Rotate the key with `conclave cert ca rotate`."
                ));
            }
            Some(_) => {}
        }
    }
    let shares_root = |state: &State, ca: &CaId| root_of(state, ca) == Some(ca.shared_root());
    let is_unconstrained = |state: &State, ca: &CaId| {
        shares_root(state, ca)
            && settings(state, ca).is_some_and(|settings| settings.names.is_empty())
    };
    let sharing: Vec<CaId> =
        declared_cas(after, account).filter(|ca| shares_root(after, ca)).collect();
    let joining =
        sharing.iter().filter(|ca| is_unconstrained(after, ca) && !is_unconstrained(before, ca));
    warnings.extend(joining.filter(|_| sharing.len() > 1).map(|ca| {
        format!(
            "The CA '{}' shares its root with other CAs, so their clients accept its certificates for any name. \
             Annotate it with 'ca/root: own' to separate them.",
            ca.name
        )
    }));
    let declared = after.policies_with_certificate().filter(|policy| policy.account() == account);
    let too_early =
        declared.filter(|id| renews_too_early(after, id) && !renews_too_early(before, id));
    warnings.extend(too_early.map(|policy| {
        format!(
            "The certificate '{}' is renewed after a tenth of its TTL, which is later than certificate/renew asks for.",
            policy.identifier()
        )
    }));
    warnings
}

/// The warning for a new permit of `sign` on a CA itself. Conjur's sign route has no profile that limits the TTL.
pub fn sign_permit_warning(state: &State, ca: &CaId) -> Option<String> {
    CaSettings::read(state, ca)?.ok()?.max_ttl.is_none().then(|| {
        format!(
            "The CA '{}' has no maximum TTL, so a host with the sign privilege on it can obtain a certificate for \
             the last segment of its own ID that is valid until the CA expires. Annotate the CA with ca/max_ttl, \
             and restrict its names with ca/names.",
            ca.name
        )
    })
}

fn renews_too_early(state: &State, policy: &ResourceId) -> bool {
    let duration = |name| Annotations::of(state, policy).duration(name).ok().flatten();
    let ttl =
        duration(annotation::CERTIFICATE_LIFE).or_else(|| duration(annotation::CERTIFICATE_TTL));
    ttl.zip(duration(annotation::CERTIFICATE_RENEW))
        .is_some_and(|(ttl, renew)| renew > ttl * 9 / 10)
}
