//! Tests of error texts for certificate and key files that cannot be used.

use super::*;

const KEY: &str = include_str!("../../../brokers/src/service-account.pem");

#[test]
fn no_error_quotes_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key.pem");
    let first = KEY.lines().nth(1).unwrap();
    let cut = &KEY[..KEY.len() - 30];
    for (text, reason) in [
        (KEY.replace('\n', ""), "has lost its line breaks"),
        (KEY.replace('\n', " "), "has lost its line breaks"),
        (
            KEY.replace("-----BEGIN PRIVATE KEY-----\n", "-----BEGIN PRIVATE KEY-----"),
            "line breaks",
        ),
        (cut.to_owned(), "-----END ...----- is missing"),
        (KEY.replace(first, &first.replace('M', "*")), "is not base64"),
        (KEY.replace("PRIVATE", "ENCRYPTED PRIVATE"), "encrypted with a passphrase"),
        (KEY.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1), "encrypted with a passphrase"),
        ("0\u{2}\u{1}".to_owned(), "not PEM"),
        (first.to_owned(), "the file contains no private key"),
    ] {
        fs::write(&path, &text).unwrap();
        let errors = [
            private_key(&path).unwrap_err(),
            certificates(&path).unwrap_err(),
            HttpCert::open(&path, &path).unwrap_err(),
        ];
        assert!(errors[0].contains(reason), "{}", errors[0]);
        for error in errors {
            assert!(error.starts_with(path.to_str().unwrap()), "{error}");
            // The content of the file must not appear, neither as text nor as a list of numbers.
            assert!(!error.contains(&first[..8]) && !error.contains("45, 45"), "{error}");
        }
    }
}

#[test]
fn a_file_is_read_however_it_was_saved() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("both.pem");
    let cert = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let text = format!("\u{feff}{KEY}\u{feff}{cert}\u{feff}{cert}").replace('\n', " \r\n  ");
    for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()] {
        fs::write(&path, bytes).unwrap();
        assert_eq!(private_key(&path).ok(), PrivateKeyDer::from_pem_slice(KEY.as_bytes()).ok());
        assert_eq!(certificates(&path).unwrap().len(), 2);
    }
}
