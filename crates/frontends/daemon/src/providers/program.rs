//! Finds and runs a provider's program.

use super::process;
use api::Span;
use control::provider::Failure;
use serde_json::Value;
use std::{
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};
use tokio::process::Command;

/// The directory that is searched before `PATH`.
const PROVIDER_DIR: &str = "/etc/roost/providers";
/// The exit code of a temporary failure.
const TEMPORARY: i32 = 2;
/// The exit code of a request that the provider does not support.
const UNSUPPORTED: i32 = 3;

/// Returns the program of a provider that is given by its name or by an absolute path.
pub fn find(provider: &str) -> Result<PathBuf, Failure> {
    if provider.starts_with('/') {
        return Ok(provider.into());
    }
    let (file, path) = (format!("roost-provider-{provider}"), std::env::var_os("PATH").unwrap_or_default());
    let folders =
        std::iter::once(PathBuf::from(PROVIDER_DIR)).chain(std::env::split_paths(&path).filter(|dir| dir.is_absolute()));
    let is_program = |file: &PathBuf| file.metadata().is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0);
    let found = folders.map(|folder| folder.join(&file)).find(is_program);
    found.ok_or_else(|| Failure::new(format!("the manager has no program {file} in {PROVIDER_DIR} or on its PATH")))
}

/// Runs one verb of a provider, and returns its output.
pub async fn run(program: &Path, verb: &str, input: &Value) -> Result<Vec<u8>, Failure> {
    let mut command = Command::new(program);
    command.arg(verb);
    let ended = process::run(command, format!("{input}\n").as_bytes()).await?;
    match ended.code {
        Some(0) => Ok(ended.stdout),
        Some(TEMPORARY) => {
            // Shells and argument parsers also exit with 2. Without the document, it is an ordinary error.
            let seconds = serde_json::from_slice::<Value>(&ended.stdout).ok().and_then(|output| output["retry_after_s"].as_u64());
            Err(Failure { retry_after: seconds.map(|seconds| Span(seconds.saturating_mul(1000))), ..ended.failure() })
        }
        Some(UNSUPPORTED) => Err(Failure::new(format!("not supported: {}", ended.failure().message))),
        _ => Err(ended.failure()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn exit_codes_follow_the_protocol() {
        let folder = tempfile::tempdir().unwrap();
        let script = folder.path().join("script");
        // The shell takes the verb as the name of its script.
        let call = async |text: &str| {
            std::fs::write(&script, text).unwrap();
            run(Path::new("/bin/sh"), script.to_str().unwrap(), &json!({"protocol": 1})).await
        };
        assert_eq!(call("cat; echo progress >&2").await.unwrap(), b"{\"protocol\":1}\n");
        let busy = call("echo '{\"retry_after_s\": 7}'; echo no quota >&2; exit 2").await.unwrap_err();
        assert_eq!(busy, Failure { message: "no quota".into(), retry_after: Some(Span::seconds(7)) });
        assert_eq!(call("exit 2").await.unwrap_err(), Failure::new("exit code 2"));
        assert_eq!(call("echo old >&2; exit 3").await.unwrap_err(), Failure::new("not supported: old"));
        assert_eq!(call("kill -9 $$").await.unwrap_err(), Failure::new("killed by a signal"));
        assert!(find("no-such-cloud").unwrap_err().message.contains("no program roost-provider-no-such-cloud"));
    }
}
