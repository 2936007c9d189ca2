//! Tests `tidy` on small generated workspaces, each with one kind of violation.

use super::*;
use std::fs;
use tempfile::TempDir;

const GOOD: [(&str, &str); 8] = [
    (
        "Cargo.toml",
        "[workspace]\n[workspace.dependencies]\napi = { path = \"crates/core/api\" }\nserde = { version = \"1\", features = [] }\nlibc = \"0.2\"\n",
    ),
    ("crates/core/api/Cargo.toml", "[package]\nname = \"api\"\n[dependencies]\nserde.workspace = true\n"),
    ("crates/core/api/src/lib.rs", "//! Values.\n\npub fn one() -> u8 {\n    1\n}\n"),
    ("crates/core/base/Cargo.toml", "[package]\nname = \"base\"\n"),
    ("crates/core/base/src/lib.rs", "//! Base.\n"),
    (
        "crates/core/store/Cargo.toml",
        "[package]\nname = \"store\"\n[dependencies]\nlibc.workspace = true\napi.workspace = true\n",
    ),
    ("crates/core/store/src/lib.rs", "//! Keys.\n"),
    ("docs/reference/dependencies.md", "| crate | why |\n|---|---|\n| `serde` | values |\n| `libc` | calls |\n"),
];

const TABLE: &str = "# Architecture\n\n## The import table\n\n| crate | purpose | may import |\n|---|---|---|\n\
    | `api` | values | – |\n| `base` | loops | – |\n| `store` | keys | `api`, `base` |\n";

fn create_workspace(changes: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in GOOD.iter().chain(&[("ARCHITECTURE.md", TABLE)]).chain(changes) {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

fn check(root: &TempDir, mode: Mode) -> Vec<String> {
    run(root.path(), mode).unwrap().findings.iter().map(ToString::to_string).collect()
}

/// Returns the findings for the valid workspace after adding or replacing these files.
fn findings(changes: &[(&str, &str)]) -> Vec<String> {
    check(&create_workspace(changes), Mode::Check)
}

const NONE: [&str; 0] = [];

#[test]
fn a_valid_workspace_has_no_findings() {
    assert_eq!(findings(&[]), NONE);
}

#[test]
fn an_edge_that_is_not_in_the_table() {
    let changed = [(
        "crates/core/api/Cargo.toml",
        "[package]\nname = \"api\"\n[dependencies]\nserde.workspace = true\nstore.workspace = true\n",
    )];
    let says = "crates/core/api/Cargo.toml:5: `api` may not import `store`: the import table of ARCHITECTURE.md has no such edge";
    assert_eq!(findings(&changed), [says]);
    let tests = [("crates/core/api/Cargo.toml", "[package]\nname = \"api\"\n[dev-dependencies]\nstore.workspace = true\n")];
    assert_eq!(findings(&tests), NONE);
}

#[test]
fn http_needs_an_entry_in_the_table() {
    let manifest = ("crates/core/base/Cargo.toml", "[package]\nname = \"base\"\n[dependencies]\naxum = \"0.8\"\n");
    let text = "//! Base.\nuse wire::{client::Client, server::Body};\nuse wire::client;\ntype E = wire::server::ApiError;\n";
    let source = ("crates/core/base/src/lib.rs", text);
    let of_http =
        |changes: &[(&str, &str)]| -> Vec<String> { findings(changes).into_iter().filter(|one| one.contains("HTTP")).collect() };
    let says =
        |place: &str, what: &str| format!("{place}: `base` may not import `{what}`: its row of the import table has no `HTTP`");
    let expected = [
        says("crates/core/base/Cargo.toml:4", "axum"),
        says("crates/core/base/src/lib.rs:2", "wire::server"),
        says("crates/core/base/src/lib.rs:4", "wire::server"),
    ];
    assert_eq!(of_http(&[manifest, source]), expected);
    let table = TABLE.replace("| loops | – |", "| loops | `HTTP` |");
    assert_eq!(of_http(&[manifest, source, ("ARCHITECTURE.md", &table)]), NONE);
}

#[test]
fn a_crate_without_a_row_and_a_row_without_a_crate() {
    let changed = [("crates/core/new/Cargo.toml", "[package]\nname = \"new\"\n"), ("crates/core/new/src/lib.rs", "//! New.\n")];
    assert_eq!(
        findings(&changed),
        ["crates/core/new/Cargo.toml:1: the crate `new` is not in the import table of ARCHITECTURE.md: add a row"]
    );
    let stale = TABLE.to_owned() + "| `gone` | nothing | `api` |\n";
    let says = "ARCHITECTURE.md:10: the import table names `gone`, but there is no such crate";
    assert_eq!(findings(&[("ARCHITECTURE.md", &stale)]), [says]);
}

#[test]
fn xtask_needs_no_row_unless_it_imports() {
    let main = ("xtask/src/main.rs", "//! Chores.\n\nfn main() {}\n");
    assert_eq!(findings(&[("xtask/Cargo.toml", "[package]\nname = \"xtask\"\n"), main]), NONE);
    let imports = "[package]\nname = \"xtask\"\n[dependencies]\napi.workspace = true\n";
    let says = "xtask/Cargo.toml:1: the crate `xtask` is not in the import table of ARCHITECTURE.md: add a row";
    assert_eq!(findings(&[("xtask/Cargo.toml", imports), main]), [says]);
}

#[test]
fn documents_that_are_missing() {
    let root = create_workspace(&[]);
    fs::remove_file(root.path().join("ARCHITECTURE.md")).unwrap();
    fs::remove_file(root.path().join("docs/reference/dependencies.md")).unwrap();
    let says = [
        "ARCHITECTURE.md:1: is missing: it has the import table, below `## The import table`",
        "docs/reference/dependencies.md:1: is missing: it must explain why each dependency was chosen",
    ];
    assert_eq!(check(&root, Mode::Check), says);
}

#[test]
fn dependencies_and_their_reasons() {
    let changed = [("docs/reference/dependencies.md", "| `serde` | like `libc` |\n| `toml` | - |\n")];
    let says = [
        "Cargo.toml:5: the dependency `libc` has no row in docs/reference/dependencies.md: explain why it was chosen, and state its licence",
        "docs/reference/dependencies.md:2: `toml` is not a dependency of the workspace: remove the row",
    ];
    assert_eq!(findings(&changed), says);
}

#[test]
fn a_long_file() {
    let lines = |count: usize| "//! M.\n".to_owned() + &"const _: () = ();\n".repeat(count - 1);
    assert_eq!(findings(&[("crates/core/api/src/lib.rs", &lines(450))]), NONE);
    let says =
        "crates/core/api/src/lib.rs:1: the file has 451 lines without its tests, over the limit of 450: split it by subject";
    assert_eq!(findings(&[("crates/core/api/src/lib.rs", &lines(451))]), [says]);
    let tests = lines(450) + "#[cfg(test)]\nmod tests {\n    fn a() {}\n}\n";
    assert_eq!(findings(&[("crates/core/api/src/lib.rs", &tests)]), NONE);
    assert_eq!(findings(&[("crates/core/api/tests/long.rs", &lines(451))]), NONE);
}

#[test]
fn a_base_that_grows() {
    let lines = |count: usize| "//! M.\n".to_owned() + &"const _: () = ();\n".repeat(count - 1);
    let base = |count| {
        let files = [lines(447) + "mod a;\nmod b;\nmod c;\n", lines(450), lines(450), lines(count)];
        let paths = ["lib", "a", "b", "c"].map(|name| format!("crates/core/base/src/{name}.rs"));
        let changes: Vec<_> = paths.iter().map(String::as_str).zip(files.iter().map(String::as_str)).collect();
        findings(&changes)
    };
    assert_eq!(base(150), NONE);
    let says =
        "crates/core/base/Cargo.toml:1: base has 1501 lines, over the limit of 1500: move out the code that is specific to Roost";
    assert_eq!(base(151), [says]);
}

#[test]
fn long_functions() {
    let function = |lines: usize| format!("pub async fn long() {{\n{}}}\n", "    ();\n".repeat(lines - 2));
    let file = |text: String| findings(&[("crates/core/api/src/lib.rs", &format!("//! M.\n\n{text}"))]);
    assert_eq!(file(function(60)), NONE);
    let says = |line, name| {
        format!("crates/core/api/src/lib.rs:{line}: `{name}` has 61 lines, over the limit of 60: split it into steps with names")
    };
    assert_eq!(file(function(61)), [says(3, "long")]);
    assert_eq!(file(format!("impl<T> a::Foo<T> {{\n{}}}\n", function(61))), [says(4, "Foo::long")]);
    assert_eq!(file(format!("trait Foo {{\n{}}}\n", function(61).replace("pub ", ""))), [says(4, "Foo::long")]);
    assert_eq!(file(format!("#[cfg(test)]\nmod tests {{\n{}}}\n", function(61))), NONE);
    assert_eq!(file(format!("#[test]\n{}", function(61))), NONE);
}

#[test]
fn tuples_as_parameters() {
    let file = |text: &str| findings(&[("crates/core/api/src/lib.rs", &format!("//! M.\n{text}\n"))]);
    let says = "crates/core/api/src/lib.rs:2: `f` takes a tuple as a parameter: make it a struct, whose fields have names";
    assert_eq!(file("fn f((a, b): (u8, u8)) {}"), [says]);
    assert_eq!(file("fn f(a: &(u8, u8)) {}"), [says]);
    assert_eq!(file("fn f(a: &[(u8, u8)], b: ()) {}"), NONE);
    assert_eq!(file("impl From<(u8, u8)> for Foo { fn from(a: (u8, u8)) -> Self { Self } }"), NONE);
}

#[test]
fn files_that_use_each_other_in_a_cycle() {
    let files = |lib: &str, a: &str, b: &str| {
        let files = [("lib", lib), ("a", a), ("b", b), ("b/c", "")]
            .map(|(name, text)| (format!("crates/core/api/src/{name}.rs"), format!("//! M.\n{text}\n")));
        findings(&files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect::<Vec<_>>())
    };
    let says = "crates/core/api/src/a.rs:1: 2 files use each other in a cycle: a → b (B); b → a (A): give what they share a file of its own";
    let both = "pub mod a;\npub mod b;\npub use b::B;";
    assert_eq!(files(both, "use crate::b::B;\npub struct A;", "use super::a::A;\nmod c;\npub struct B;"), [says]);
    // A cycle is also found through a re-export, and through a path without `use`.
    assert_eq!(files(both, "fn f(b: crate::B) {}", "mod c;\nuse crate::a::{A, Z as Y};"), [says.replace("(A)", "(A, Z)")]);
    // These are not cycles: a one-way dependency, uses between a module and its children, and uses in tests.
    assert_eq!(files(both, "use crate::B;", "mod c;\nuse c::C;\nuse crate::one;"), NONE);
    assert_eq!(files(both, "use crate::B;", "mod c;\n#[cfg(test)]\nmod tests {\n use crate::a::A;\n}"), NONE);
}

/// Returns the findings for a crate with the modules `a`, `b` and `b::c`.
fn module_findings(a: &str, b: &str, c: &str) -> Vec<String> {
    let files = [("lib", "mod a;\nmod b;"), ("a", a), ("b", b), ("b/c", c)]
        .map(|(name, text)| (format!("crates/core/api/src/{name}.rs"), format!("//! M.\n{text}\n")));
    findings(&files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect::<Vec<_>>())
}

#[test]
fn a_cycle_through_a_parent_module_is_found() {
    let (a, b) = ("use crate::b::B;\npub struct A;", "mod c;\npub struct B(c::C);");
    let [finding] = &module_findings(a, b, "use crate::a::A;\npub struct C;")[..] else { panic!("one finding is expected") };
    assert!(finding.contains("a → b (B); b → b::c (C); b::c → a (A)"), "{finding}");
    assert_eq!(module_findings(a, b, "use super::B;\npub struct C;"), NONE);
}

#[test]
fn a_module_that_re_exports_a_name_is_part_of_a_cycle() {
    let (b, c) = ("pub mod c;\npub use c::C;\nuse crate::a::A;", "pub struct C;");
    for a in ["use crate::b::C;", "fn f(c: crate::b::C) {}"] {
        let [finding] = &module_findings(a, b, c)[..] else { panic!("one finding is expected for {a}") };
        assert!(finding.contains("a → b (C); b → a (A)"), "{finding}");
    }
    // A path to the child takes nothing from its parent.
    assert_eq!(module_findings("use crate::b::c::C;", b, c), NONE);
    // A child does not depend on its parent for a name that the parent only passes on.
    assert_eq!(module_findings("use crate::b::c::C;", "pub mod c;\nuse crate::{a::A, one};", "use super::one;"), NONE);
}

#[test]
fn a_cycle_is_found_in_every_form_of_path() {
    for a in [
        "fn f() { b::c::g() }\nuse crate::b;",
        "fn f() { println!(\"{}\", [crate::b::c::g()].len()) }",
        "fn f() -> S { m!(S { field: crate::b::c::g() }) }",
        "#[error(\"{}\", crate::b::c::g())]\nstruct A;",
        "struct A { #[serde(default = \"crate::b::c::g\")] field: u8 }",
    ] {
        let [finding] = &module_findings(a, "pub mod c;", "use crate::a::A;")[..] else {
            panic!("one finding is expected for {a}")
        };
        assert!(finding.contains("a → b::c (g); b::c → a (A)"), "{finding}");
    }
    for a in ["fn f() { println!(\"crate::b::c::g\") }", "/// See [`crate::b::c::g`].\nstruct A;"] {
        assert_eq!(module_findings(a, "pub mod c;", "use crate::a::A;"), NONE, "{a}");
    }
    assert_eq!(module_findings("use crate::b::c::C;", "pub mod c;\nuse crate::a::A;", "pub(in crate::b) struct C;"), NONE);
}

#[test]
fn many_parameters_and_methods() {
    let file = |text: &str| findings(&[("crates/core/api/src/lib.rs", &format!("//! M.\n{text}\n"))]);
    let says =
        |name| format!("crates/core/api/src/lib.rs:2: `{name}` takes 5 parameters, over the limit of 4: make them a struct");
    assert_eq!(file("fn f(a: u8, b: u8, c: u8, d: u8) {}"), NONE);
    assert_eq!(file("fn f(a: u8, b: u8, c: u8, d: u8, e: u8) {}"), [says("f")]);
    assert_eq!(file("impl Foo { fn f(&self, a: u8, b: u8, c: u8, d: u8) {} }"), NONE);
    assert_eq!(file("trait Foo { fn f(&self, a: u8, b: u8, c: u8, d: u8, e: u8); }"), [says("Foo::f")]);
    // A trait implementation is exempt, because the trait dictates its signatures.
    assert_eq!(file("impl other::Foo for Bar { fn f(&self, a: u8, b: u8, c: u8, d: u8, e: u8) {} }"), NONE);
    let methods =
        |count: usize| format!("trait Foo {{ type T; {} }}", (0..count).map(|n| format!("fn f{n}(&self);")).collect::<String>());
    assert_eq!(file(&methods(8)), NONE);
    let says = "crates/core/api/src/lib.rs:2: the trait `Foo` has 9 methods, over the limit of 8: split it by caller";
    assert_eq!(file(&methods(9)), [says]);
}

#[test]
fn a_file_without_a_module_comment() {
    let says = "crates/core/api/tests/a.rs:1: does not open with a module comment: begin with `//!` and what the file is for";
    assert_eq!(findings(&[("crates/core/api/tests/a.rs", "// Words.\n")]), [says]);
}

#[test]
fn banned_text() {
    let file = |text: &str| findings(&[("crates/core/api/src/lib.rs", &format!("//! `todo!()` in words.\n{text}\n"))]);
    assert_eq!(file("const T: &str = \"todo!() dbg!()\"; // todo!()"), NONE);
    assert_eq!(file("fn f() { todo!() }"), ["crates/core/api/src/lib.rs:2: `todo!` outside tests: finish it, or leave it out"]);
    let says = "crates/core/api/src/lib.rs:3: `dbg!` outside tests: remove it, or use tracing";
    assert_eq!(file("fn f() { tokio::select! {\n a = b => { std::dbg!(c) } } }"), [says]);
    let says = "crates/core/api/src/lib.rs:2: `unimplemented!` outside tests: finish it, or return an error that says so";
    assert_eq!(file("impl A { fn f() { let x = [unimplemented!(\"x\")]; } }"), [says]);
    assert_eq!(file("#[cfg(test)]\nmod tests { fn f() { todo!() } }"), NONE);
    let says = "an ignored test proves nothing: make it run, or mark it #[ignore = \"long: <reason>\"] for make test-long";
    assert_eq!(findings(&[("crates/core/api/tests/a.rs", "//! T.\n#[ignore = \"long: boots a machine\"]\nfn f() {}\n")]), NONE);
    assert_eq!(
        file("#[cfg(test)]\nmod tests {\n #[test]\n #[ignore]\n fn f() {} }"),
        [format!("crates/core/api/src/lib.rs:5: {says}")]
    );
    assert_eq!(
        findings(&[("crates/core/api/tests/a.rs", "//! T.\n#[ignore = \"slow\"]\nfn f() {}\n")]),
        [format!("crates/core/api/tests/a.rs:2: {says}")]
    );
}

#[test]
fn undeclared_files() {
    let lib = "//! M.\nmod a;\nmod b { mod c; }\n#[path = \"odd/name.rs\"]\nmod d;\n#[cfg(test)]\nmod testing;\n";
    let files = [
        ("crates/core/api/src/lib.rs", lib),
        ("crates/core/api/src/a.rs", "//! M.\nmod x;\n"),
        ("crates/core/api/src/a/x.rs", "//! M.\n"),
        ("crates/core/api/src/b/c/mod.rs", "//! M.\nmod y;\n"),
        ("crates/core/api/src/b/c/y.rs", "//! M.\n"),
        ("crates/core/api/src/odd/name.rs", "//! M.\n"),
        ("crates/core/api/src/bin/tool.rs", "//! M.\nfn main() {}\n"),
        ("crates/core/api/src/testing.rs", "//! M.\nfn f() { todo!() }\n"),
    ];
    assert_eq!(findings(&files), NONE);
    let mut more = files.to_vec();
    more.push(("crates/core/api/src/x.rs", "//! M.\n"));
    let says = "crates/core/api/src/x.rs:1: no `mod` declares this file, so it is not compiled: declare it or delete it";
    assert_eq!(findings(&more), [says]);
}

#[test]
fn a_file_with_a_syntax_error() {
    let found = findings(&[("crates/core/api/src/lib.rs", "//! M.\nfn f( {\n")]);
    assert!(found[0].starts_with("crates/core/api/src/lib.rs:") && found[0].contains(": cannot be parsed: "), "{found:?}");
}

#[test]
fn a_ratchet_entry_is_added_lowered_and_removed() {
    let lines = |count: usize| "//! M.\n".to_owned() + &"const _: () = ();\n".repeat(count - 1);
    let root = create_workspace(&[("crates/core/api/src/lib.rs", &lines(700)), ("xtask/ratchet.txt", "")]);
    let long = |count| fs::write(root.path().join("crates/core/api/src/lib.rs"), lines(count)).unwrap();
    let list = || {
        let text = fs::read_to_string(root.path().join("xtask/ratchet.txt")).unwrap();
        text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(check(&root, Mode::Accept).len(), 1, "not accepted without --grow");
    assert_eq!(list(), NONE);
    assert_eq!(check(&root, Mode::AcceptGrowth), NONE);
    assert_eq!(list(), ["crates/core/api/src/lib.rs file-lines 700"]);
    assert_eq!(check(&root, Mode::Check), NONE);

    long(701);
    assert!(check(&root, Mode::Check)[0].ends_with("split it by subject (it has grown: xtask/ratchet.txt lists 700)"));
    assert_eq!(check(&root, Mode::Accept).len(), 1);
    assert_eq!(list(), ["crates/core/api/src/lib.rs file-lines 700"]);

    long(650);
    assert!(
        check(&root, Mode::Check)[0].starts_with("xtask/ratchet.txt:3: `file-lines` of crates/core/api/src/lib.rs has shrunk")
    );
    assert_eq!(check(&root, Mode::Accept), NONE);
    assert_eq!(list(), ["crates/core/api/src/lib.rs file-lines 650"]);

    long(450);
    assert!(check(&root, Mode::Check)[0].contains("is gone: remove this entry"));
    assert_eq!(check(&root, Mode::Accept), NONE);
    assert_eq!(list(), NONE);
}

#[test]
fn sizes_are_reported() {
    let report = run(create_workspace(&[]).path(), Mode::Check).unwrap();
    insta::assert_snapshot!(report, @r"
    3 files: median 1 lines, 90th percentile 5, largest 5 (crates/core/api/src/lib.rs)
    1 functions: median 3 lines, 90th percentile 3, largest 3 (crates/core/api/src/lib.rs: one)
    ");
}

#[test]
fn only_the_module_for_older_releases_matches_on_a_message() {
    let reader = "//! Reads.\n\npub fn is_full(error: &Error) -> bool {\n    error.message.contains(\"full\")\n}\n";
    let of_rule = |path: &str| -> Vec<String> {
        let found = findings(&[("crates/core/model/Cargo.toml", "[package]\nname = \"model\"\n"), (path, reader)]);
        found.into_iter().filter(|one| one.contains("this matches on")).collect()
    };
    let found = of_rule("crates/core/model/src/lib.rs");
    assert!(matches!(&found[..], [one] if one.starts_with("crates/core/model/src/lib.rs:4: ")), "{found:?}");
    assert_eq!(of_rule("crates/core/model/src/legacy_messages.rs"), NONE);
    assert_eq!(of_rule("crates/core/model/tests/errors.rs"), NONE);
}
