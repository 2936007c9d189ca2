//! Tests of the selection, on a small workspace: `roost` and `sim` use `service`, which uses `model`. The tests of `sim` use `lab`.

use super::select::{Dependency, FileUse, Package, Target, select};

const EVERYTHING: &str = "lab model roost service sim --bin=roost --lib --test=sim";

fn package(name: &str, dependencies: &[&str], targets: &[(&str, &str, &str)]) -> Package {
    let directory = format!("crates/{name}/");
    let target = |&(kind, name, path): &(&str, &str, &str)| Target {
        kind: kind.to_owned(),
        name: name.to_owned(),
        path: format!("{directory}{path}"),
    };
    let dependency = |name: &&str| Dependency { name: (*name).to_owned(), is_for_tests: *name == "lab" };
    let (targets, dependencies) = (targets.iter().map(target).collect(), dependencies.iter().map(dependency).collect());
    Package { name: name.to_owned(), directory, targets, dependencies }
}

/// Returns the selected tests, and then any targets that are only linted.
fn selected(changed: &[&str]) -> String {
    let library = ("lib", "library", "src/lib.rs");
    let packages = [
        package("model", &[], &[library]),
        package("service", &["model"], &[library]),
        package("roost", &["service"], &[("bin", "roost", "src/main.rs"), ("custom-build", "build", "build.rs")]),
        package("sim", &["service", "lab"], &[library, ("test", "sim", "tests/sim/main.rs")]),
        package("lab", &[], &[library, ("test", "docs", "tests/docs/main.rs"), ("test", "net", "tests/net.rs")]),
    ];
    let uses = [
        ("crates/service/src/unit/mod.rs", r#"const UNIT: &str = include_str!("../../../../dist/roost.service");"#),
        ("crates/model/src/old.rs", r#"Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../compat/format-{n}.tar"))"#),
        ("crates/lab/tests/docs/main.rs", r#"Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)"#),
    ];
    let uses = uses.map(|(source, line)| FileUse::parse(source, line).unwrap());
    let selection = select(&packages, &uses, &changed.iter().map(|file| (*file).to_owned()).collect::<Vec<_>>());
    let linted = selection.linted.iter().map(|target| format!(", lint {target}")).collect::<String>();
    selection.tests.join(" ").replace("--package=", "") + &linted
}

#[test]
fn an_edit_selects_its_package_and_those_above_it() {
    assert_eq!(selected(&["crates/service/src/jobs.rs"]), "roost service sim --bin=roost --lib --test=sim");
    assert_eq!(selected(&["crates/model/Cargo.toml"]), "model roost service sim --bin=roost --lib --test=sim");
    assert_eq!(selected(&["crates/roost/build.rs"]), "roost --bin=roost");
    assert_eq!(selected(&["crates/lab/src/wait.rs"]), "lab roost sim --lib --test=sim");
}

#[test]
fn an_edited_test_affects_no_other_package_and_is_linted_if_it_cannot_run() {
    assert_eq!(selected(&["crates/sim/tests/sim/faults.rs"]), "roost sim --lib --test=sim");
    assert_eq!(selected(&["crates/lab/tests/docs/page.rs"]), "lab roost --lib, lint --test=docs");
    assert_eq!(selected(&["crates/lab/tests/net.rs"]), "lab roost --lib, lint --test=net");
}

#[test]
fn a_file_outside_the_packages_affects_those_that_use_it() {
    assert_eq!(selected(&["dist/roost.service"]), "roost service sim --bin=roost --lib --test=sim");
    assert_eq!(selected(&["compat/format-5.tar"]), "model roost --lib");
    assert_eq!(selected(&["README.md", ".ci/lint-scripts"]), "");
}

#[test]
fn a_shared_file_or_no_change_selects_everything() {
    for changed in [&[][..], &["Cargo.lock"], &["README.md", ".config/nextest.toml"]] {
        assert_eq!(selected(changed), EVERYTHING);
    }
}
