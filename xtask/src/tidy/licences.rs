//! Checks that every direct and indirect dependency comes from the registry and has a licence that `deny.toml` allows.

use super::{FileError, Finding, Result};
use serde_json::Value;
use spdx::{Expression, ParseMode};
use std::{env, fs, path::Path, process::Command};

const RULES: &str = "deny.toml";

/// Checks every crate that `cargo metadata` lists. A workspace without `deny.toml` is not checked.
pub fn check(root: &Path) -> Result<Vec<Finding>> {
    let path = root.join(RULES);
    if !path.exists() {
        return Ok(Vec::new());
    }
    let text = fs::read_to_string(&path).map_err(|error| FileError::new(&path, error))?;
    let rules: toml::Table = text.parse().map_err(|error| FileError::new(&path, error))?;
    let allowed = rules.get("licenses").and_then(|licences| licences.get("allow")?.as_array());
    let allowed: Vec<&str> = allowed.into_iter().flatten().filter_map(toml::Value::as_str).collect();
    let metadata = metadata(root).map_err(|cause| FileError::new(&root.join("Cargo.lock"), cause))?;
    Ok(metadata["packages"].as_array().into_iter().flatten().filter_map(|package| check_package(package, &allowed)).collect())
}

/// Runs `cargo metadata` for the host platform only, because cargo would otherwise download the crates of other platforms.
fn metadata(root: &Path) -> std::result::Result<Value, String> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["metadata", "--format-version=1", &format!("--filter-platform={}-unknown-linux-gnu", env::consts::ARCH)]);
    let output = cargo.current_dir(root).output().map_err(|error| format!("cannot run cargo: {error}"))?;
    serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
}

fn check_package(package: &Value, allowed: &[&str]) -> Option<Finding> {
    // Workspace crates have no `source`, so they are skipped.
    let (name, source) = (package["name"].as_str()?, package["source"].as_str()?);
    let says = match package["license"].as_str() {
        _ if !source.starts_with("registry+") => format!("`{name}` comes from {source}: take a release from the registry"),
        Some(licence) if is_allowed(licence, allowed) => return None,
        Some(licence) => format!("`{name}` is under {licence}, which {RULES} does not allow"),
        // The crate has only a licence file. `make audit` identifies the licence from that file's text.
        None if package["license_file"].is_string() => return None,
        None => format!("`{name}` states no licence"),
    };
    Some(Finding::new("Cargo.lock", 1, format!("licence/{name}"), says))
}

/// Returns whether the allowed licences satisfy an SPDX expression. Parsing is lax, because older crates write `MIT/Apache-2.0`.
fn is_allowed(licence: &str, allowed: &[&str]) -> bool {
    let is_listed = |wanted: &spdx::LicenseReq| wanted.license.id().is_some_and(|id| allowed.contains(&id.name));
    Expression::parse_mode(licence, ParseMode::LAX).is_ok_and(|expression| expression.evaluate(is_listed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn one_alternative_must_be_fully_allowed() {
        for licence in ["MIT", "MIT/Apache-2.0", "GPL-3.0-only OR MIT", "(Apache-2.0 OR MIT) AND ISC"] {
            assert!(is_allowed(licence, &["MIT", "ISC"]), "{licence}");
        }
        for licence in ["GPL-3.0-only", "MIT AND GPL-3.0-only", "ask the author"] {
            assert!(!is_allowed(licence, &["MIT", "ISC"]), "{licence}");
        }
    }

    #[test]
    fn external_crates_need_the_registry_and_a_licence() {
        let says = |source: Value, licence: Value| {
            check_package(&json!({"name": "x", "source": source, "license": licence}), &["MIT"]).map(|finding| finding.message)
        };
        assert_eq!(says(Value::Null, Value::Null), None);
        assert_eq!(says(json!("registry+r"), json!("MIT")), None);
        assert_eq!(says(json!("git+g"), json!("MIT")).unwrap(), "`x` comes from git+g: take a release from the registry");
        assert_eq!(says(json!("registry+r"), json!("ISC")).unwrap(), "`x` is under ISC, which deny.toml does not allow");
        assert_eq!(says(json!("registry+r"), Value::Null).unwrap(), "`x` states no licence");
    }
}
