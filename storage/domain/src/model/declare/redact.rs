//! Removes ciphertext and password hashes from the fields of events, because the history outlives encryption keys.

use crate::model::cluster_ca::{Certificate, CertificateKey};
use crate::model::factor::FactorEvent;
use crate::model::keys::KeyEvent;
use crate::model::pki::command::CaEvent;
use crate::model::records::{
    NewApiKey, ResealedValue, Sealed, SealedLocation, SigningKey, WrappedKeyring,
};

const EMPTY: Sealed = Sealed(Vec::new());

pub(crate) trait Redact {
    fn redacted(&self) -> Self;
}

impl<T: Redact> Redact for Vec<T> {
    fn redacted(&self) -> Self {
        self.iter().map(T::redacted).collect()
    }
}

macro_rules! redact {
    ($($Type:ty => |$value:pat_param| $redacted:expr,)*) => {$(
        impl Redact for $Type {
            fn redacted(&self) -> Self {
                let $value = self;
                $redacted
            }
        }
    )*};
}

redact! {
    String => |_| Self::new(),
    Option<Sealed> => |_| None,
    NewApiKey => |key| Self { sealed: EMPTY, ..*key },
    WrappedKeyring => |keyring| Self { wrapped: EMPTY, ..*keyring },
    SigningKey => |key| Self { private: EMPTY, ..key.clone() },
    (CertificateKey, Certificate) => |(key, one)| (key.clone(), Certificate { key: EMPTY, ..one.clone() }),
    ResealedValue => |value| Self { location: value.location.redacted(), sealed: EMPTY },
    SealedLocation => |location| match location {
        Self::Issuer(key, _) => Self::Issuer(key.clone(), EMPTY),
        Self::Certificate(key, _) => Self::Certificate(key.clone(), EMPTY),
        Self::ServiceCa(secret, _) => Self::ServiceCa(secret.clone(), EMPTY),
        Self::Webhook(group, _) => Self::Webhook(group.clone(), EMPTY),
        Self::SigningKey(..) | Self::ApiKey(..) | Self::Secret(..) | Self::HostFactoryToken(_) | Self::TotpSeed(..) => {
            location.clone()
        }
    },
    FactorEvent => |event| event.without_ciphertext(),
    KeyEvent => |event| event.without_ciphertext(),
    Box<CaEvent> => |event| Self::new(event.without_ciphertext()),
}
