//! The password policy control (draft-behera-ldap-password-policy). A directory accepts a password that an
//! administrator has reset, so that the user can change it, and reports the reset only in this control.

use ldap3::asn1::{PL, TagClass, parse_tag};
use ldap3::controls::{Control, RawControl};

const OID: &str = "1.3.6.1.4.1.42.2.27.8.5.1";
/// The tag of the field `error` in a response, and its value `changeAfterReset`.
const ERROR_TAG: u64 = 1;
const CHANGE_AFTER_RESET: u8 = 2;

/// The control for a bind request. It is not critical, so directories without a password policy ignore it.
pub(super) fn request() -> RawControl {
    RawControl { ctype: OID.to_owned(), crit: false, val: None }
}

/// Whether the controls of a bind response say that the password must be changed before it is used.
pub(super) fn requires_change(controls: &[Control]) -> bool {
    controls
        .iter()
        .filter(|control| control.1.ctype == OID)
        .filter_map(|control| parse_tag(control.1.val.as_deref()?).ok()?.1.expect_constructed())
        .flatten()
        .filter(|field| field.class == TagClass::Context && field.id == ERROR_TAG)
        .any(|field| field.payload == PL::P(vec![CHANGE_AFTER_RESET]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_reset_error_requires_a_change() {
        let requires = |value: &[u8]| {
            requires_change(&[Control(None, RawControl { val: Some(value.to_vec()), ..request() })])
        };
        assert!(requires(b"\x30\x03\x81\x01\x02"));
        assert!(requires(b"\x30\x08\xa0\x03\x80\x01\x3c\x81\x01\x02"), "with an expiry warning");
        assert!(!requires(b"\x30\x05\xa0\x03\x81\x01\x02"), "two grace logins remain");
        assert!(!requires(b"\x30\x00"));
        assert!(!requires(b"\x30\x03\x81"));
        assert!(!requires_change(&[Control(None, request())]));
    }
}
