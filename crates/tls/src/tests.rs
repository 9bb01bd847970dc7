//! Files as people save them, and the facts of certificates.

use crate::{
    Authority, CertificateFacts, CertificateRequest, CertifiedPair, IssuedCertificate, PemFile, format_time,
    now_s, provider,
    server::{ClientCertificates, config},
};
use rustls::{CipherSuite, ClientConfig, ClientConnection, RootCertStore, ServerConnection, version::TLS12};

fn issued() -> (Authority, IssuedCertificate) {
    let authority = Authority::new("test").unwrap();
    let mut request = CertificateRequest::new("büro", &["*.example.org", "::1"]);
    request.uris = vec!["spiffe://example.org/shop".to_owned()];
    // From 2050 on, times have another encoding.
    (request.not_before_s, request.not_after_s) = (951_782_400, 2_556_143_999);
    let issued = authority.issue(&request).unwrap();
    (authority, issued)
}

fn pair(certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Result<CertifiedPair, String> {
    CertifiedPair::new(&PemFile::new("a.pem", certificate), &PemFile::new("a.key", key), now_s())
}

#[test]
fn facts_are_those_of_the_request() {
    let (_, issued) = issued();
    let pair = pair(issued.certificate_pem, issued.key_pem).unwrap();
    let facts = pair.facts();
    assert_eq!(facts.common_name.as_deref(), Some("büro"));
    assert_eq!((&facts.uris[0][..], &facts.dns_names[0][..]), ("spiffe://example.org/shop", "*.example.org"));
    assert_eq!(
        [facts.not_before_s, facts.not_after_s].map(format_time),
        ["2000-02-29T00:00:00Z", "2050-12-31T23:59:59Z"]
    );
    assert!(facts.covers("a.example.org") && facts.covers("[::1]"));
    assert!(!facts.covers("example.org") && !facts.covers("127.0.0.1") && !facts.covers(""));
    assert!(facts.check_validity(facts.not_after_s).is_ok());
    assert!(facts.check_validity(facts.not_after_s + 1).unwrap_err().starts_with("expired at 2050"));
    assert!(facts.check_validity(0).unwrap_err().starts_with("is not valid before 2000"));
}

#[test]
fn files_work_however_they_were_saved() {
    let (authority, IssuedCertificate { certificate_pem: certificate, key_pem: key }) = issued();
    let serial = pair(&*certificate, &*key).unwrap().facts().serial.clone();
    let savers: [fn(&str) -> Vec<u8>; 4] = [
        |text| format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")).into(),
        |text| format!("Bag Attributes\n  name: ü\n{}", text.trim_end()).into(),
        |text| text.replace('\n', "\n    ").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    let ca = authority.certificate_pem();
    for save in savers {
        let all = [save(&ca), save(&key), save(&certificate)].concat();
        for (certificates, key) in [(save(&certificate), save(&key)), (all.clone(), all)] {
            assert_eq!(pair(certificates, key).unwrap().facts().serial, serial);
        }
    }
}

#[test]
fn errors_name_the_file_and_the_cause_and_never_the_key() {
    let (_, IssuedCertificate { certificate_pem: certificate, key_pem: key }) = issued();
    let der = PemFile::new("", &*certificate).certificates().unwrap()[0].to_vec();
    let unmarked = Vec::from_iter(certificate.encode_utf16().flat_map(u16::to_le_bytes));
    let old_encryption =
        key.replacen("-----\n", "-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", 1);
    let section =
        |label: &str, body: &str| format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
    for (result, expected) in [
        (
            pair(&*key, &*certificate),
            "a.pem holds a private key and no certificate: are the two files swapped?",
        ),
        (pair(&*certificate, &*certificate), "a.key holds a certificate and no private key"),
        (pair(&*certificate, issued().1.key_pem), "a.key is not the key of the certificate in a.pem"),
        (
            pair(&*certificate, key.replace("PRIVATE", "ENCRYPTED PRIVATE")),
            "a.key holds a key that is encrypted",
        ),
        (pair(&*certificate, old_encryption), "a.key holds a key that is encrypted"),
        (pair(&*certificate, key.repeat(2)), "a.key holds several private keys"),
        (pair(&*certificate, &key[..100]), "a.key is cut off"),
        (pair(&*certificate, section("PRIVATE KEY", "AAAA")), "a.key holds a key that cannot be used"),
        (pair(&*certificate, section("OPENSSH PRIVATE KEY", "AAAA")), "a.key has a key in another format"),
        (pair(der, &*key), "a.pem is binary (DER"),
        (pair(unmarked, &*key), "a.pem is binary (DER, PKCS#12, or UTF-16 without a byte-order mark)"),
        (pair(&*certificate, key.replace('\n', " ")), "a.key has no line break after a BEGIN line"),
        (pair("\n", &*key), "a.pem is empty"),
        (pair("0 text", &*key), "a.pem holds no certificate"),
        (pair(section("CERTIFICATE REQUEST", "AAAA"), &*key), "a.pem holds a request"),
        (pair(section("CERTIFICATE", "!!!!"), &*key), "a.pem has a damaged certificate"),
        (pair(section("CERTIFICATE", "AAAA"), &*key), "a.pem has a damaged certificate"),
    ] {
        let error = result.unwrap_err();
        assert!(error.starts_with(expected), "{error}");
        assert!(!error.contains(&key[30..50]), "{error}");
    }
}

#[test]
fn a_changed_or_cut_certificate_never_panics() {
    let der = PemFile::new("", issued().1.certificate_pem).certificates().unwrap()[0].to_vec();
    for at in 0..der.len() {
        assert_eq!(CertificateFacts::of(&der[..at].into()), None);
        for byte in [0, b'9', 0x1e, 0x7f, 0x80, 0xff] {
            let mut changed = der.clone();
            changed[at] = byte;
            CertificateFacts::of(&changed.into()).inspect(|facts| drop(format_time(facts.not_after_s)));
        }
    }
}

#[test]
fn a_client_with_tls_12_gets_the_cipher_whose_keys_never_run_out() {
    let (_, issued) = issued();
    let pair = pair(issued.certificate_pem, issued.key_pem).unwrap();
    let mut server = ServerConnection::new(config(&pair, ClientCertificates::Ignored).unwrap()).unwrap();
    let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS12]).unwrap();
    let client = client.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let (name, mut hello) = ("a.example.org".try_into().unwrap(), Vec::new());
    ClientConnection::new(client.into(), name).unwrap().write_tls(&mut hello).unwrap();
    server.read_tls(&mut &hello[..]).unwrap();
    server.process_new_packets().unwrap();
    let chosen = server.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(chosen, CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256);
}
