//! A file is read completely or refused.

use conclave_x509::file::{self, Contents};
use conclave_x509::{Certificate, ReadError, to_pem};
use proptest::prelude::*;

use crate::data::{data, text};

fn chain_text() -> String {
    text("leaf.pem") + &text("root.pem")
}

fn chain() -> Vec<Certificate> {
    file::certificates(chain_text().as_bytes()).unwrap()
}

#[test]
fn chain_is_read_however_it_was_saved() {
    let (plain, expected) = (chain_text(), chain());
    assert_eq!(to_pem(&expected), plain);
    let (leaf, root) = (text("leaf.pem"), text("root.pem"));
    let utf16: Vec<u8> =
        format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files: [(&str, Vec<u8>); 12] = [
        ("CRLF", plain.replace('\n', "\r\n").into()),
        ("CR", plain.replace('\n', "\r").into()),
        ("one line", plain.replace('\n', " ").into()),
        ("indented", plain.replace('\n', "\n  ").into()),
        ("no line end between", format!("{}{root}", leaf.trim_end()).into()),
        ("a byte-order mark in each file", format!("\u{feff}{leaf}\u{feff}{root}").into()),
        ("UTF-16", utf16),
        ("explanatory text", format!("subject=CN = a\n{leaf}Bag Attributes\n{root}").into()),
        ("with a key", format!("{leaf}{}{root}", text("ec.traditional-encrypted.pem")).into()),
        ("DER", [expected[0].der(), expected[1].der()].concat()),
        ("PKCS #7 as PEM", data("chain.p7b")),
        ("PKCS #7 as DER", data("chain.p7c")),
    ];
    for (how, bytes) in files {
        assert_eq!(file::certificates(&bytes).as_ref(), Ok(&expected), "{how}");
    }
}

#[test]
fn key_is_read_from_every_container() {
    let expected = chain().remove(0).public_key;
    let with_certificate = [data("leaf.pem"), data("ec.sec1.pem")].concat();
    for bytes in [data("ec.pkcs8.pem"), data("ec.sec1.pem"), data("ec.sec1.der"), with_certificate]
    {
        assert_eq!(file::private_key(&bytes).unwrap().public_key(), &expected);
    }
    let rsa = file::private_key(&data("rsa.pkcs1.pem")).unwrap();
    assert_eq!(*rsa.to_traditional_pem().unwrap(), text("rsa.pkcs1.pem"));
    assert_eq!(file::private_key(rsa.to_pem().as_bytes()).unwrap().public_key(), rsa.public_key());

    let encrypted = Contents::read(&data("ec.encrypted.pem")).unwrap();
    assert_eq!(encrypted.private_key(Some("secret")).unwrap().public_key(), &expected);
    assert_eq!(encrypted.private_key(Some("wrong")).unwrap_err(), ReadError::WrongPassword);
    assert_eq!(encrypted.private_key(None).unwrap_err(), ReadError::Encrypted);
}

#[test]
fn unsupported_format_is_named_with_the_command_that_converts_it() {
    for (name, tool) in
        [("leaf.p12", "openssl pkcs12"), ("ec.traditional-encrypted.pem", "openssl pkcs8")]
    {
        let error = file::private_key(&data(name)).unwrap_err();
        assert!(
            matches!(error, ReadError::Unsupported { command, .. } if command.starts_with(tool)),
            "{error}"
        );
    }
}

#[test]
fn empty_ambiguous_or_wrong_file_is_refused() {
    for empty in ["", "\n", "\u{feff}"] {
        assert_eq!(file::certificates(empty.as_bytes()), Err(ReadError::Empty));
    }
    assert_eq!(file::certificates(b"403 Forbidden"), Err(ReadError::Unrecognized));
    assert!(matches!(file::certificates(&data("ec.pkcs8.pem")), Err(ReadError::Unexpected(_))));
    assert!(matches!(file::certificates(&data("sha512.csr")), Err(ReadError::Unexpected(_))));
    let two_keys = [data("ec.pkcs8.pem"), data("rsa.pkcs1.pem")].concat();
    assert!(matches!(file::private_key(&two_keys), Err(ReadError::Unexpected(_))));
}

#[test]
fn file_that_is_cut_within_a_certificate_is_refused() {
    let (pem, first) = (chain_text(), text("leaf.pem").len());
    // Up to five dashes cannot be told from explanatory text.
    for end in first + 6..pem.trim_end().len() {
        assert!(file::certificates(&pem.as_bytes()[..end]).is_err(), "cut at {end}");
    }
    for start in 1..first - "CERTIFICATE-----\n".len() {
        assert!(file::certificates(&pem.as_bytes()[start..]).is_err(), "starts at {start}");
    }
    let der = data("chain.p7c");
    assert!((0..der.len()).all(|end| file::certificates(&der[..end]).is_err()));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2000) })]

    #[test]
    fn damaged_byte_never_drops_a_certificate(at: prop::sample::Index, byte: u8) {
        let mut bytes = chain_text().into_bytes();
        *at.get_mut(&mut bytes) = byte;
        if let Ok(certificates) = file::certificates(&bytes) {
            prop_assert_eq!(certificates.len(), 2);
        }
    }
}
