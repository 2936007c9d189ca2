//! Tests that input beyond each limit is refused, and that loading takes linear time.

use super::{load, service};
use compose::limits::*;
use std::time::{Duration, Instant};

#[track_caller]
fn assert_refused(files: &[(impl AsRef<str>, impl AsRef<[u8]>)], cause: &str) {
    let error = load(files).err().unwrap();
    assert!(error.message.contains(cause), "{}", error.message);
}

/// Checks that `build` makes a project that loads with the argument `limit`, and is refused with one more.
#[track_caller]
fn assert_limit(limit: usize, cause: &str, build: impl Fn(usize) -> Vec<(String, String)>) {
    load(&build(limit)).unwrap();
    assert_refused(&build(limit + 1), cause);
}

fn one_file(text: String) -> Vec<(String, String)> {
    vec![("compose.yaml".to_owned(), text)]
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (1..=count).map(|n| line(n) + "\n").collect()
}

#[test]
fn files_keys_and_documents_are_limited() {
    assert_limit(FILE_BYTES_MAX, "larger than 2 MiB", |size| one_file(format!("x-a: 1 #{}", "a".repeat(size - 8))));
    assert_limit(KEY_BYTES_MAX, "longer than 1024 bytes", |size| one_file(format!("x-a:\n  ? {}\n  : 1", "a".repeat(size))));
    assert_limit(DOCUMENTS_MAX, "more than 100 documents", |count| one_file("---\nx-a: 1\n".repeat(count)));
    assert_limit(DOCUMENTS_MAX, "more than 100 documents", |count| {
        vec![
            ("compose.yaml".into(), format!("x-a: 1\ninclude: [{{path: [{}]}}]", "a,".repeat(count))),
            ("a".into(), "x-a: 1".into()),
        ]
    });
}

#[test]
fn nesting_is_limited_also_through_aliases() {
    let cause = "nested more than 64 levels";
    assert_limit(NESTING_MAX, cause, |depth| one_file(format!("x-a: {}{}", "[".repeat(depth), "]".repeat(depth))));
    assert_limit(NESTING_MAX - 1, cause, |depth| {
        one_file(format!("x-0: &a0 1\n{}", lines(depth, |n| format!("x-{n}: &a{n} [*a{}]", n - 1))))
    });
    assert_refused(&one_file("[".repeat(1_000_000)), "compose.yaml:1:");
}

#[test]
fn copies_by_aliases_and_extends_are_limited() {
    let levels = lines(30, |n| format!("x-{n}: &a{n} [{}]", format!("*a{},", n - 1).repeat(9)));
    assert_refused(&one_file(format!("x-0: &a0 1\n{levels}")), "more than 1000000 values");
    // These mappings have few values, but would take 150 MB.
    let merges = lines(14, |n| format!("x-{n}: &m{n} {{a: {{<<: *m{0}}}, b: {{<<: *m{0}}}}}", n - 1));
    assert_refused(&one_file(format!("x-0: &m0 {{a: b}}\n{merges}")), "more than 1000000 values");
    let large = "a".repeat(1 << 20);
    assert_refused(&one_file(format!("x-a: &a {large}\nx-b: [{}]", "*a,".repeat(100))), "bytes of text");
    let copies = lines(100, |n| format!("  s{n}: {{extends: a}}"));
    assert_refused(&one_file(service(&format!("user: {large}\n{copies}"))), "bytes of text");
}

#[test]
fn interpolation_is_limited() {
    assert_limit(INTERPOLATION_DEPTH_MAX, "nested more than 32 levels", |depth| {
        one_file(format!("x-a: {}{}", "${A:-".repeat(depth), "}".repeat(depth)))
    });
    let doubling = |count| format!("A=12345678\n{}", "A=$A$A\n".repeat(count));
    assert_refused(&[("compose.yaml", service("")), (".env", doubling(60))], "larger than 2 MiB");
    assert_refused(&[("compose.yaml", format!("x-a: [{}]", "$A,".repeat(100))), (".env", doubling(17))], "bytes of text");
}

#[test]
fn includes_are_limited() {
    assert_limit(INCLUDE_DEPTH_MAX, "include is nested more than 32 levels", |depth| {
        let chain = (1..depth).map(|n| (format!("f{n}"), format!("include: [f{}]", n + 1)));
        chain.chain(one_file("include: [f1]".into())).chain([(format!("f{depth}"), service(""))]).collect()
    });
    let doubling = (0..30).map(|n| (format!("f{n}"), format!("include: [f{0}, f{0}]", n + 1)));
    let files: Vec<_> = doubling.chain(one_file("include: [f0]".into())).chain([("f30".into(), "x-a: 1".into())]).collect();
    assert_refused(&files, "more than 5000 files");
}

#[test]
fn extends_is_limited_in_either_order() {
    let cause = "extends is nested more than 64 levels";
    let chain = |depth, name: &dyn Fn(usize) -> String| {
        let links = lines(depth, |n| format!("  {}: {{extends: {}}}", name(n), name(n - 1)));
        one_file(format!("services:\n  {}: {{image: a}}\n{links}", name(0)))
    };
    assert_limit(EXTENDS_DEPTH_MAX, cause, |depth| chain(depth, &|n| format!("s{}", 100 + n)));
    assert_limit(EXTENDS_DEPTH_MAX, cause, |depth| chain(depth, &|n| format!("s{}", 999 - n)));
}

#[test]
fn port_ranges_are_limited() {
    let project = load(&one_file(service("ports: ['49152-65535:49152-65535/udp']"))).unwrap();
    assert_eq!(project.model.services["a"].ports.len(), 16_384);
    assert_refused(&one_file(service("ports: [1-2, 1-65535]")), "more than 65536 ports");
}

#[allow(clippy::disallowed_methods, reason = "the test measures real time")]
fn time_to_load(services: usize, rounds: usize) -> Duration {
    let own = lines(services, |n| {
        let previous = n - 1;
        format!(
            "  s{n}: {{extends: s0, depends_on: [s{previous}], volumes: ['v{n}:/v'], ports: ['{n}:80'], container_name: c{n}}}"
        )
    });
    let volumes = lines(services, |n| format!("  v{n}:"));
    let files = [
        ("compose.yaml", format!("services:\n  s0: {{image: $SECRET, env_file: .env}}\n{own}volumes:\n{volumes}")),
        ("compose.override.yaml", format!("services:\n{}", lines(services, |n| format!("  s{n}: {{environment: [B={n}]}}")))),
        (".env", "A=1".to_owned()),
    ];
    let start = Instant::now();
    for _ in 0..rounds {
        assert_eq!(load(&files).unwrap().model.services.len(), services + 1);
    }
    start.elapsed()
}

#[test]
fn a_thousand_services_take_about_as_long_as_ten_times_a_hundred() {
    // Quadratic work would give a ratio of 10. The best of three attempts leaves out the delays that other tests cause.
    let ratio = || time_to_load(1_000, 1).as_secs_f64() / time_to_load(100, 10).as_secs_f64();
    assert!((0..3).any(|_| ratio() < 2.0), "{}", ratio());
}
