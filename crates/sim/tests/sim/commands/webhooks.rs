//! Tests webhooks that are refused.

use super::harness::{ok, run_with_stdin, up};

#[test]
fn invalid_webhooks_are_rejected() {
    up(1, |lab| {
        ok(lab, "webhook add ops http://127.0.0.1:9/in?token=t0 --event config");
        for (line, code, said) in [
            ("add x ftp://a.example", 2, "http:// or https://"),
            ("add x http://a.example:99999/", 2, "invalid port"),
            ("add x http://a.example --event jobs", 2, "selects no events"),
            ("add x http://a.example --secret-file -", 2, "24 to 64 bytes"),
            ("set ops --url http://other.example/***", 2, "is missing"),
            ("add ops http://a.example", 4, "already"),
            ("test x", 3, "no webhook x"),
        ] {
            let out = run_with_stdin(lab, &format!("webhook {line}"), "whsec_c2hvcnQ=").assert_code(code);
            assert!(out.stderr.contains(said) && out.stdout.is_empty(), "{out}");
        }
    });
}
