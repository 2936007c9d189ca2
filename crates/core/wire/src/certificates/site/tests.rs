//! Tests with certificates and keys from the `openssl` program, in the formats that users have.

use super::*;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::process::Command;

const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1";
const SITE: &str = "-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:a.example";
const DAY: u64 = 86_400_000;

/// A directory with the CA `root`, its intermediate `mid`, and the certificate `site` that `mid` issued, each as `.crt` and
/// `.key`.
struct Pki(tempfile::TempDir);

impl Pki {
    fn new() -> Self {
        let pki = Self(tempfile::tempdir().unwrap());
        pki.issue("root", "", P256);
        pki.issue("mid", "root", P256);
        pki.issue("site", "mid", &format!("{P256} {SITE}"));
        pki
    }

    fn openssl(&self, line: &str) -> Vec<u8> {
        let out = Command::new("openssl").args(line.split_whitespace()).current_dir(self.0.path()).output().unwrap();
        assert!(out.status.success(), "{line}: {}", String::from_utf8_lossy(&out.stderr));
        out.stdout
    }

    fn issue(&self, name: &str, issuer: &str, flags: &str) {
        let issuer = if issuer.is_empty() { String::new() } else { format!("-CA {issuer}.crt -CAkey {issuer}.key") };
        self.openssl(&format!("req -x509 -nodes -days 9 -subj /CN={name} -keyout {name}.key -out {name}.crt {issuer} {flags}"));
    }

    /// The named files, joined.
    fn cat(&self, names: &str) -> String {
        names.split(' ').map(|name| std::fs::read_to_string(self.0.path().join(name)).unwrap()).collect()
    }

    fn chain(&self, certificates: &str, key: &str) -> Result<String> {
        chain_for(&self.cat(certificates), &self.cat(key))
    }
}

/// Imports a certificate file and an optional key file, and returns the chain and the key.
fn import(certificate: &[u8], key: Option<&[u8]>) -> Result<(String, String)> {
    let key = key.map(|key| CertificateFile::read(key, "K")).transpose()?;
    let (certificates, key) = split_certificates_and_key(&CertificateFile::read(certificate, "C")?, key.as_ref())?;
    let key = key.unwrap_or_default();
    Ok((chain_for(&certificates, &key)?, key))
}

fn now() -> Timestamp {
    Timestamp(base::env::now_millis())
}

#[test]
fn a_certificate_covers_its_own_names() {
    for (made_for, host, expected) in [
        ("blog.example", "blog.example", true),
        ("blog.example", "shop.example", false),
        ("*.a.example", "b.a.example", true),
        ("*.a.example", "*.a.example", true),
        ("*.a.example", "a.example", false),
        ("*.a.example", "c.b.a.example", false),
        ("b.a.example", "*.a.example", false),
    ] {
        assert_eq!(covers(&self_signed(made_for).unwrap().0, host), expected, "{made_for} for {host}");
    }
}

#[test]
fn mismatched_pairs_are_rejected_with_a_reason() {
    let (certificate, key) = self_signed("blog.example").unwrap();
    let (other, _) = self_signed("blog.example").unwrap();
    check_pair(&certificate, &key).unwrap();
    check_pair(&format!("{certificate}{other}"), &key).unwrap();
    assert_eq!(certificates(&format!("{key}{certificate}{key}{other}")), format!("{certificate}{other}"));
    assert!(expiry(&certificate).is_some() && expiry(&key).is_none());
    let why = |certificate: &str, key: &str| check_pair(certificate, key).unwrap_err().message;
    assert_eq!(why(&other, &key), "the key belongs to another certificate");
    assert!(why(&format!("{other}{certificate}"), &key).contains("wrong order"));
    assert_eq!(why("x", &key), "the certificate has no certificate in PEM or DER form");
    assert_eq!(why(&certificate, &certificate), "the key has a certificate but no private key");
}

#[test]
fn every_order_gives_the_same_chain() {
    let pki = Pki::new();
    pki.issue("stranger", "", P256);
    for given in [
        "site.crt mid.crt root.crt",
        "root.crt mid.crt site.crt",
        "mid.crt site.crt root.crt",
        "site.crt root.crt mid.crt",
        "site.crt site.crt mid.crt root.crt mid.crt",
        "stranger.crt root.crt site.key site.crt mid.crt",
    ] {
        assert_eq!(pki.chain(given, "site.key").unwrap(), pki.cat("site.crt mid.crt root.crt"), "{given}");
    }
}

#[test]
fn renewed_certificates_replace_old_ones_and_cross_signatures_stay() {
    let pki = Pki::new();
    pki.issue("old-root", "", P256);
    let again = |name: &str, issuer: &str, flags: &str| {
        pki.openssl(&format!("req -x509 -key {name}.key -subj /CN={name} -CA {issuer}.crt -CAkey {issuer}.key {flags}"))
    };
    again("site", "mid", &format!("-days 20 -out site2.crt {SITE}"));
    again("mid", "root", "-days 20 -out mid2.crt");
    again("root", "old-root", "-days 5 -out cross.crt");
    let chain = pki.chain("cross.crt site.crt mid.crt site2.crt mid2.crt", "site.key").unwrap();
    assert_eq!(chain, pki.cat("site2.crt mid2.crt cross.crt"));
}

#[test]
fn every_way_to_save_pem_gives_the_same_pair() {
    let pki = Pki::new();
    let clean = pki.cat("site.key mid.crt site.crt");
    let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{clean}").encode_utf16().flat_map(unit).collect::<Vec<_>>();
    pki.openssl("pkcs12 -export -in site.crt -inkey site.key -certfile mid.crt -passout pass:x -name Büro -out site.p12");
    let forms = [
        format!("\u{feff}{}", clean.replace('\n', "\r\n")).into_bytes(),
        clean.replace("-----BEGIN", "\u{feff}-----BEGIN").into_bytes(),
        clean.replace('\n', "\r").into_bytes(),
        clean.replace("-----\n-----", "----------").trim_end().into(),
        clean.replace('\n', " ").into_bytes(),
        clean.replace('\n', "").into_bytes(),
        clean.replace('\n', "\\n").into_bytes(),
        clean.replace('\n', " \n\n\t\u{a0}").into_bytes(),
        format!("# -----BEGIN CERTIFICATE-----\n0 s:CN = site\n{clean}\0\u{1a}").into_bytes(),
        [&b"friendlyName: B\xfcro\n"[..], clean.as_bytes()].concat(),
        [pki.openssl("ecparam -name prime256v1"), pki.openssl("req -new -key site.key -subj /CN=a"), clean.clone().into()]
            .concat(),
        [pki.openssl("x509 -in site.crt -text -addtrust serverAuth"), pki.cat("site.key mid.crt").into()].concat(),
        pki.openssl("pkcs12 -in site.p12 -passin pass:x -nodes"),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        STANDARD.encode(&clean).into_bytes(),
    ];
    for (number, form) in forms.iter().enumerate() {
        assert_eq!(import(form, None), Ok((pki.cat("site.crt mid.crt"), pki.cat("site.key"))), "form {number}");
    }
}

#[test]
fn der_and_pkcs7_are_converted() {
    let pki = Pki::new();
    let key = pki.openssl("pkcs8 -topk8 -nocrypt -in site.key -outform der");
    for certificates in [
        ["mid", "site"].map(|name| pki.openssl(&format!("x509 -in {name}.crt -outform der"))).concat(),
        pki.openssl("crl2pkcs7 -nocrl -certfile mid.crt -certfile site.crt"),
        pki.openssl("crl2pkcs7 -nocrl -certfile mid.crt -certfile site.crt -outform der"),
    ] {
        assert_eq!(import(&certificates, Some(&key)), Ok((pki.cat("site.crt mid.crt"), pki.cat("site.key"))));
    }
}

#[test]
fn every_key_type_and_form_fits_only_its_own_certificate() {
    let pki = Pki::new();
    let ec = ["pkey", "ec", "ec -outform der", "ec -conv_form compressed", "ec -no_public"];
    for (kind, forms) in [
        ("rsa:2048", &["pkey", "rsa -traditional", "rsa -traditional -outform der"][..]),
        ("rsa-pss", &["pkey"]),
        ("ed25519", &["pkey", "pkey -outform der"]),
        ("ec -pkeyopt ec_paramgen_curve:prime256v1", &ec),
        ("ec -pkeyopt ec_paramgen_curve:secp384r1", &ec),
        ("ec -pkeyopt ec_paramgen_curve:secp521r1", &ec[..4]),
    ] {
        ["one", "two"].iter().for_each(|name| pki.issue(name, "mid", &format!("-newkey {kind} {SITE}")));
        for form in forms {
            let key = pki.openssl(&format!("{form} -in one.key"));
            let chain = |given| import(pki.cat(given).as_bytes(), Some(&key)).map(|(chain, _)| chain).map_err(|why| why.message);
            assert_eq!(chain("two.crt mid.crt one.crt"), Ok(pki.cat("one.crt mid.crt")), "{kind}: {form}");
            assert_eq!(chain("two.crt").unwrap_err(), "the key belongs to another certificate", "{kind}: {form}");
        }
    }
    pki.issue("one", "mid", &format!("-newkey ed448 {SITE}"));
    assert_eq!(pki.chain("mid.crt site.crt one.crt", "one.key").unwrap(), pki.cat("one.crt mid.crt"));
}

#[test]
fn the_error_for_a_wrong_file_names_its_type() {
    let pki = Pki::new();
    let file = |names: &str| pki.cat(names).into_bytes();
    let (certificate, key) = (file("site.crt"), file("site.key"));
    let encrypted = pki.openssl("pkey -in site.key -aes256 -passout pass:hunter2");
    let pkcs12 = pki.openssl("pkcs12 -export -in site.crt -inkey site.key -passout pass:hunter2");
    let without_line =
        |name| pki.cat(name).lines().enumerate().filter(|(at, _)| *at != 2).map(|(_, line)| line).collect::<String>();
    for (certificate, key, says) in [
        (&certificate, Some(&encrypted), "K has a private key that is encrypted"),
        (&certificate, Some(&pki.openssl("ec -in site.key -aes256 -passout pass:hunter2")), "encrypted"),
        (&certificate, Some(&pki.openssl("pkcs8 -topk8 -in site.key -outform der -passout pass:hunter2")), "encrypted"),
        (&[&certificate[..], &encrypted].concat(), None, "C has a private key that is encrypted"),
        (&pkcs12, None, "C is a PKCS#12"),
        (&certificate, Some(&pkcs12), "K is a PKCS#12"),
        (&pki.openssl("req -new -key site.key -subj /CN=a"), Some(&key), "C is a certificate signing request"),
        (&pki.openssl("req -new -key site.key -subj /CN=a -outform der"), Some(&key), "signing request"),
        (&certificate, Some(&pki.openssl("pkey -in site.key -pubout")), "K is a public key"),
        (&certificate, Some(&b"-----BEGIN OPENSSH PRIVATE KEY-----\n".to_vec()), "SSH key"),
        (&b"PK\x03\x04".to_vec(), None, "archive"),
        (&key, Some(&certificate), "swapped"),
        (&key, None, "C has a private key but no certificate"),
        (&certificate, Some(&certificate), "K has a certificate but no private key"),
        (&certificate, Some(&file("site.key mid.key")), "more than one private key"),
        (&file("mid.crt root.crt"), Some(&key), "only CA certificates"),
        (&certificate[..200].to_vec(), Some(&key), "a certificate in C is cut off"),
        (&without_line("site.crt").into_bytes(), Some(&key), "certificate 1 of 1 is damaged"),
        (&certificate, Some(&without_line("site.key").into_bytes()), "a key in K is damaged"),
        (&b"\r\n".to_vec(), None, "C is empty"),
        (&b"<html>404</html>".to_vec(), None, "no certificate in PEM or DER form"),
    ] {
        let error = import(certificate, key.map(Vec::as_slice)).unwrap_err();
        assert!(format!("{} {:?}", error.message, error.details).contains(says), "{says}: {error:?}");
    }
}

#[test]
fn unsupported_keys_and_signatures_are_rejected() {
    let pki = Pki::new();
    pki.issue("weak", "", "-newkey rsa:1024");
    for (issuer, flags, says) in [
        ("mid", "-newkey rsa:1024", "RSA key of 1024 bits, which is too small"),
        ("mid", "-newkey ec -pkeyopt ec_paramgen_curve:secp256k1", "curve secp256k1"),
        ("mid", &format!("{P256} -pkeyopt ec_param_enc:explicit"), "explicit curve parameters"),
        ("mid", &format!("{P256} -sha1"), "SHA-1 signature"),
        ("weak", P256, "\"weak\" has an RSA key of 1024 bits"),
    ] {
        pki.issue("one", issuer, flags);
        let error = pki.chain(&format!("one.crt {issuer}.crt"), "one.key").unwrap_err();
        assert!(error.message.contains(says) && error.hint.is_some(), "{says}: {error:?}");
    }
    // The signature of a root is never verified.
    pki.issue("old", "", &format!("{P256} -sha1"));
    pki.issue("one", "old", P256);
    pki.chain("one.crt old.crt", "one.key").unwrap();
}

#[test]
fn what_clients_would_refuse_is_a_warning() {
    let pki = Pki::new();
    pki.issue("low", "mid", P256);
    pki.issue("deep", "low", &format!("{P256} {SITE}"));
    pki.issue("client", "mid", &format!("{P256} {SITE} -addext extendedKeyUsage=clientAuth"));
    let warned = |given: &str, host: &str, now: Timestamp| {
        let key = given.split(' ').next().unwrap().replace(".crt", ".key");
        warnings(&pki.chain(given, &key).unwrap(), &pki.cat(given), Some(host), now).join("\n")
    };
    for complete in ["site.crt mid.crt", "site.crt root.crt mid.crt", "deep.crt low.crt mid.crt"] {
        assert_eq!(warned(complete, "a.example", now()), "");
    }
    for (given, host, now, says) in [
        ("site.crt", "a.example", now(), "intermediate certificate \"mid\" is missing"),
        ("site.crt root.crt", "a.example", now(), "intermediate certificate \"mid\" is missing"),
        ("deep.crt low.crt root.crt", "a.example", now(), "intermediate certificate \"mid\" is missing"),
        ("site.crt mid.crt", "b.example", now(), "b.example is not among the certificate's alternative names (a.example)"),
        ("site.crt mid.crt", "a.example", Timestamp(now().0 + 10 * DAY), "the certificate expired at"),
        ("site.crt mid.crt", "a.example", Timestamp(now().0 + 10 * DAY), "the CA certificate \"mid\" expired at"),
        ("site.crt mid.crt", "a.example", Timestamp(now().0 - DAY), "is not valid before"),
        ("client.crt mid.crt", "a.example", now(), "lacks server authentication"),
    ] {
        assert!(warned(given, host, now).contains(says), "{given}: {}", warned(given, host, now));
    }
    let (own, _) = self_signed("a.example").unwrap();
    assert_eq!(warnings(&own, &own, Some("a.example"), now()), Vec::<String>::new());
}

proptest::proptest! {
    #[test]
    fn a_changed_byte_never_panics(at in 0_usize..600, byte: u8) {
        let (certificate, key) = self_signed("a.example").unwrap();
        let key = rustls_pki_types::PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let mut bytes = [key.secret_der(), &first_certificate(&certificate).unwrap()].concat();
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Ok((chain, _)) = import(&bytes, None) {
            proptest::prop_assert!(expiry(&chain).is_some());
            warnings(&chain, &chain, Some("a.example"), now());
        }
    }
}
