//! The binary format of commands and events: the number of the variant, and then its fields in order. A field is
//! encoded by serde, unless its declaration names another [`Format`] with `as`.

use ipnet::IpNet;
use serde::de::{DeserializeOwned, Error as _, SeqAccess};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Serialize};

use super::redact::Redact;
use crate::model::audit::AuditTexts;
use crate::model::precondition::Precondition;
use crate::model::records::JoinToken;
use crate::types::codec::{self, Bytes, ranges};

/// The number of a variant determines how many fields follow, and bincode does not store the length of a tuple.
pub(crate) const ANY_LENGTH: usize = usize::MAX;

/// How a field is encoded.
pub(crate) trait Format<T> {
    /// Whether the value needs the second number of its variant.
    fn is_extended(_: &T) -> bool {
        false
    }

    fn put<S: SerializeTuple>(value: &T, out: &mut S, for_history: bool) -> Result<(), S::Error>;

    fn take<'de, A: SeqAccess<'de>>(from: &mut A, is_extended: bool) -> Result<T, A::Error>;
}

pub(crate) type OrDerived<F = Derived> = F;

pub(crate) fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(
    from: &mut A,
) -> Result<T, A::Error> {
    from.next_element()?.ok_or_else(|| A::Error::custom("a field is missing"))
}

pub(crate) enum Derived {}

impl<T: Serialize + DeserializeOwned> Format<T> for Derived {
    fn put<S: SerializeTuple>(value: &T, out: &mut S, _: bool) -> Result<(), S::Error> {
        out.serialize_element(value)
    }

    fn take<'de, A: SeqAccess<'de>>(from: &mut A, _: bool) -> Result<T, A::Error> {
        next(from)
    }
}

/// Contains ciphertext or a password hash, which the history omits.
pub(crate) enum Redacted {}

impl<T: Redact + Serialize + DeserializeOwned> Format<T> for Redacted {
    fn put<S: SerializeTuple>(value: &T, out: &mut S, for_history: bool) -> Result<(), S::Error> {
        out.serialize_element(for_history.then(|| value.redacted()).as_ref().unwrap_or(value))
    }

    fn take<'de, A: SeqAccess<'de>>(from: &mut A, _: bool) -> Result<T, A::Error> {
        next(from)
    }
}

/// A list of texts.
pub(crate) enum Texts {}

impl Format<Vec<IpNet>> for Texts {
    fn put<S: SerializeTuple>(value: &Vec<IpNet>, out: &mut S, _: bool) -> Result<(), S::Error> {
        out.serialize_element(&ranges::format(value))
    }

    fn take<'de, A: SeqAccess<'de>>(from: &mut A, _: bool) -> Result<Vec<IpNet>, A::Error> {
        ranges::parse(&next::<Vec<String>, _>(from)?)
    }
}

impl Format<AuditTexts> for Texts {
    fn put<S: SerializeTuple>(value: &AuditTexts, out: &mut S, _: bool) -> Result<(), S::Error> {
        out.serialize_element(&value.iter().collect::<Vec<_>>())
    }

    fn take<'de, A: SeqAccess<'de>>(from: &mut A, _: bool) -> Result<AuditTexts, A::Error> {
        Ok(AuditTexts::uncompressed(&next::<Vec<String>, _>(from)?))
    }
}

/// Was added to a released variant. Only the variant's second number has it, so the first keeps its bytes.
pub(crate) enum Extension {}

impl<T: Serialize + DeserializeOwned> Format<Option<T>> for Extension {
    fn is_extended(value: &Option<T>) -> bool {
        value.is_some()
    }

    fn put<S: SerializeTuple>(value: &Option<T>, out: &mut S, _: bool) -> Result<(), S::Error> {
        value.iter().try_for_each(|value| out.serialize_element(value))
    }

    fn take<'de, A: SeqAccess<'de>>(
        from: &mut A,
        is_extended: bool,
    ) -> Result<Option<T>, A::Error> {
        is_extended.then(|| next(from)).transpose()
    }
}

impl Format<Precondition> for Extension {
    fn is_extended(value: &Precondition) -> bool {
        matches!(value, Precondition::Reads(_))
    }

    fn put<S: SerializeTuple>(value: &Precondition, out: &mut S, _: bool) -> Result<(), S::Error> {
        match value {
            Precondition::Revision(revision) => out.serialize_element(revision),
            Precondition::Reads(reads) => out.serialize_element(reads),
        }
    }

    fn take<'de, A: SeqAccess<'de>>(
        from: &mut A,
        is_extended: bool,
    ) -> Result<Precondition, A::Error> {
        if is_extended {
            next(from).map(Precondition::Reads)
        } else {
            next(from).map(Precondition::Revision)
        }
    }
}

/// The extension of a join token is its address ranges.
impl Format<JoinToken> for Extension {
    fn is_extended(token: &JoinToken) -> bool {
        !token.cidr.is_empty()
    }

    fn put<S: SerializeTuple>(token: &JoinToken, out: &mut S, _: bool) -> Result<(), S::Error> {
        if token.cidr.is_empty() {
            return out.serialize_element(&(&token.name, token.role, token.expires_at));
        }
        out.serialize_element(token)
    }

    fn take<'de, A: SeqAccess<'de>>(
        from: &mut A,
        is_extended: bool,
    ) -> Result<JoinToken, A::Error> {
        if is_extended {
            return next(from);
        }
        let (name, role, expires_at) = next(from)?;
        Ok(JoinToken { name, role, expires_at, cidr: Vec::new() })
    }
}

/// A command within another one, as a byte string.
pub(crate) enum Nested {}

pub(crate) trait Nestable: Serialize + DeserializeOwned {
    /// The numbers of the variants that have a [`Nested`] field.
    const WRAPPERS: &[u32];
}

impl<T: Nestable> Format<Box<T>> for Nested {
    fn put<S: SerializeTuple>(value: &Box<T>, out: &mut S, _: bool) -> Result<(), S::Error> {
        out.serialize_element(&Bytes(codec::encode_body(value)))
    }

    fn take<'de, A: SeqAccess<'de>>(from: &mut A, _: bool) -> Result<Box<T>, A::Error> {
        let Bytes(bytes) = next(from)?;
        // This precedes the decoding, so that no input can exhaust the stack.
        if codec::variant_number(&bytes).is_some_and(|number| T::WRAPPERS.contains(&number)) {
            return Err(A::Error::custom("commands are nested twice"));
        }
        codec::decode_body("a command", &bytes).map_err(A::Error::custom)
    }
}

/// Declares an enum with its encoding. `$shape` is both the pattern and the constructor of a variant.
macro_rules! wire_enum {
    ($(#[$meta:meta])* $Enum:ident {$(
        $number:literal $(or $extended:literal)?, $name:ident [$($variant:tt)*] [$($shape:tt)*]
        [$($field:ident: $Type:ty $(as $Format:ty)?,)*]
    )*}) => {
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum $Enum {
            $($($variant)*,)*
        }

        #[expect(unused_variables, reason = "all variants expand to the same code")]
        const _: () = {
            use serde::de::{Deserialize, Deserializer, Error as _, SeqAccess, Visitor};
            use serde::ser::{Serialize, SerializeTuple as _, Serializer};
            use $crate::model::declare::wire::{ANY_LENGTH, Format, OrDerived, next};

            impl $Enum {
                /// Every number of the binary format, with the name of its variant.
                pub const NUMBERS: &[(u32, &str)] = &[$(($number, stringify!($name)), $(($extended, stringify!($name)),)?)*];

                /// Its number in the binary format.
                pub fn number(&self) -> u32 {
                    match self {$(
                        $($shape)* => {
                            let is_extended = false $(|| <OrDerived<$($Format)?> as Format<$Type>>::is_extended($field))*;
                            $(if is_extended { return $extended; })?
                            $number
                        }
                    )*}
                }

                pub(crate) fn put<S: Serializer>(&self, to: S, for_history: bool) -> Result<S::Ok, S::Error> {
                    let mut out = to.serialize_tuple(ANY_LENGTH)?;
                    out.serialize_element(&self.number())?;
                    match self {$(
                        $($shape)* => {
                            $(<OrDerived<$($Format)?> as Format<$Type>>::put($field, &mut out, for_history)?;)*
                        }
                    )*}
                    out.end()
                }
            }

            impl Serialize for $Enum {
                fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                    self.put(to, false)
                }
            }

            struct Fields;

            impl<'de> Visitor<'de> for Fields {
                type Value = $Enum;

                fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str(stringify!($Enum))
                }

                #[deny(unreachable_patterns, reason = "two variants have the same number")]
                fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<$Enum, A::Error> {
                    let number: u32 = next(&mut from)?;
                    match number {
                        $($number $(| $extended)? => {
                            $(let $field = <OrDerived<$($Format)?> as Format<$Type>>::take(&mut from, number != $number)?;)*
                            Ok($($shape)*)
                        })*
                        _ => Err(A::Error::custom(format_args!("variant {number} is unknown"))),
                    }
                }
            }

            impl<'de> Deserialize<'de> for $Enum {
                fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                    from.deserialize_tuple(ANY_LENGTH, Fields)
                }
            }
        };
    };
}
pub(crate) use wire_enum;
