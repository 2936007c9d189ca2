//! Tests the rules for responses on a workspace with one handler and one file of types.

use super::{bypasses, fields};
use crate::tidy::{finding::Finding, workspace::Workspace};
use std::fs;

const HANDLER: &str = "use api::View; async fn show() -> JsonResult<Vec<View>> {}";

fn workspace(handler: &str, types: &str) -> Workspace {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in [
        ("Cargo.toml", ""),
        ("crates/core/api/Cargo.toml", "[package]\nname = \"api\""),
        ("crates/core/api/src/lib.rs", types),
        ("crates/manager/control/Cargo.toml", "[package]\nname = \"control\""),
        ("crates/manager/control/src/http/jobs.rs", handler),
    ] {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let workspace = Workspace::read(root.path()).unwrap();
    assert_eq!(workspace.syntax_errors, []);
    workspace
}

/// Returns the first word of each finding, which is its subject.
fn subjects(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(|finding| finding.message.split(' ').next().unwrap().to_owned()).collect()
}

fn unclassified(types: &str) -> Vec<String> {
    subjects(&fields::check(&workspace(HANDLER, types), ""))
}

#[test]
fn a_new_field_fails_until_it_has_a_class() {
    let added = workspace(HANDLER, "struct View {\n name: String,\n password: String }");
    let findings = fields::check(&added, "View name name");
    assert_eq!(subjects(&findings), ["View.password"]);
    let text = findings[0].to_string();
    assert!(
        text.starts_with("crates/core/api/src/lib.rs:3: ") && text.contains("content::sensitive") && text.contains(fields::LIST)
    );
    assert_eq!(fields::check(&added, "# Comment\nView name name\nView guarded password # the reason"), []);
    let declared = "struct View { #[serde(default, serialize_with = \"content::sensitive\")] password: String }";
    assert_eq!(unclassified(declared), [""; 0]);
}

#[test]
fn text_is_found_in_every_form() {
    let types = "type Labels = BTreeMap<Name, String>;
        struct View { a: Option<Vec<Arc<str>>>, b: Labels, c: serde_json::Value, d: PathBuf, inner: Page<Choice>, count: u32 }
        struct Page<T> { rows: Vec<T>, next: Option<Box<Page<T>>>, #[serde(skip)] cache: String }
        struct Name(u32);
        enum Choice { None, One(String), Two { text: String }, Wrapped(Wrapper) }
        struct Wrapper(String);
        struct Request { text: String }";
    assert_eq!(unclassified(types), ["Choice.One", "Choice.Two.text", "View.a", "View.b", "View.c", "View.d", "Wrapper.0"]);
}

#[test]
fn only_a_sensitive_field_covers_the_fields_below_it() {
    let types =
        |function| format!("struct View {{ #[serde(serialize_with = \"{function}\")] a: Inner, }} struct Inner {{ b: String }}");
    assert_eq!(unclassified(&types("content::sensitive")), [""; 0]);
    assert_eq!(unclassified(&types("content::user_text")), ["Inner.b"]);
    assert_eq!(unclassified("struct View { #[serde(serialize_with = \"other\")] a: String }"), ["View.a"]);
}

#[test]
fn described_responses_and_resources_are_searched() {
    let types = "macro_rules! resources { ($then:ident) => { $then! { db: Db, \"dbs\", \"A database\"; } }; }
        struct Record { spec: Spec } struct Db { text: String }";
    let described = workspace("const ALL: Operation = get(PATH).list_response::<api::Record>();", types);
    assert_eq!(subjects(&fields::check(&described, "")), ["Db.text"]);
}

#[test]
fn the_list_has_no_stale_entries_and_no_class_that_hides() {
    let types = "struct View { name: String, count: u32, #[serde(serialize_with = \"content::url\")] url: String }";
    let findings = fields::check(&workspace(HANDLER, types), "View name name name count url gone\nView sensitive name");
    assert_eq!(subjects(&findings), ["View.name", "View.count", "View.url", "View.gone", "a"]);
    assert!(findings.iter().all(|finding| finding.path == fields::LIST));
}

#[test]
fn a_handler_cannot_bypass_the_reader() {
    for (handler, banned) in [
        ("use axum::{Router, Json as Plain};", "`axum::Json`"),
        ("fn f() { axum::response::Json(view) }", "`axum::Json`"),
        ("fn f() { Json(serde_json::json!({\"a\": view})) }", "`serde_json::json`"),
        ("fn f() { Json(vec![api::json::to_value(view)]) }", "`json::to_value`"),
        ("fn f() { Reader::TRUSTED.to_vec(view) }", "`Reader::TRUSTED`"),
        ("use wire::server::{Json, encode_for};", "`server::encode_for`"),
    ] {
        assert_eq!(subjects(&bypasses::check(&workspace(handler, ""))), [banned]);
    }
    let allowed = "use wire::server::Json; #[cfg(test)] mod tests { use axum::Json; }";
    assert_eq!(bypasses::check(&workspace(allowed, "fn store() { serde_json::to_vec(view) }")), []);
}
