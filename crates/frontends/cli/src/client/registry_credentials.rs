//! Reads and saves registry credentials where Docker stores them: in its `config.json`, or in the credential helper that this
//! file names. See "Credential stores" in Docker's reference.

use crate::output::message;
use api::{Error, Result, collections::Order as _, image::registry::external, view::Login};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde_json::{Map, Value, json};
use std::{
    env,
    fs::{self, File},
    io::{Read as _, Write as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    },
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Output, Stdio},
    time::Duration,
};

/// The key for Docker Hub in `config.json` and in credential helpers.
const DOCKER_HUB_KEY: &str = "https://index.docker.io/v1/";
/// The timeout for a credential helper's output. It is long because the helper may prompt the user to unlock its store.
const HELPER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a credential helper may take to exit after it has closed its standard output.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum size of a credential helper's output.
const MAX_OUTPUT_BYTES: usize = 64 << 10;

/// Docker's `config.json`. The whole file is loaded, so that saving it preserves the settings that Roost does not use.
pub struct DockerConfig {
    path: PathBuf,
    fields: Map<String, Value>,
}

/// Returns the login for an image's registry. If the login cannot be read, prints a note and returns `None`, so that the request
/// is anonymous.
pub fn login_for_image(image: &str) -> Option<Login> {
    let registry = external::registry_of_image(image);
    DockerConfig::open().and_then(|kept| kept.find(registry)).unwrap_or_else(|error| {
        message::note(&format!("without a login at {registry}: {}", error.message));
        None
    })
}

impl DockerConfig {
    /// Loads the file from `$DOCKER_CONFIG` or `~/.docker`. A missing file is treated as an empty configuration.
    pub fn open() -> Result<Self> {
        let own = env::var_os("DOCKER_CONFIG").filter(|folder| !folder.is_empty()).map(PathBuf::from);
        let folder = own.or_else(|| env::var_os("HOME").map(|home| Path::new(&home).join(".docker")));
        let folder = folder.ok_or_else(|| Error::failed("cannot locate the saved logins: HOME is not set"))?;
        Self::read(folder.join("config.json"))
    }

    fn read(path: PathBuf) -> Result<Self> {
        if fs::metadata(&path).is_ok_and(|there| !there.is_file()) {
            return Err(Error::usage(format!("{} is not a regular file", path.display())));
        }
        let fields = match crate::input::bytes(&path) {
            Ok(bytes) => api::primitives::text::json(&bytes, &format!("docker's configuration {}", path.display()))?,
            Err(error) if error.kind == api::Kind::NotFound => Map::new(),
            Err(error) => return Err(error),
        };
        Ok(Self { path, fields })
    }

    /// Returns the name of the credential helper for a registry, if one is configured.
    fn helper(&self, registry: &str) -> Option<&str> {
        let own = self.fields.get("credHelpers").and_then(|all| all.get(registry_key(registry)).or_else(|| all.get(registry)));
        own.or_else(|| self.fields.get("credsStore")).and_then(Value::as_str).filter(|name| !name.is_empty())
    }

    /// Returns the saved login for a registry, from its credential helper or else from the file.
    pub fn find(&self, registry: &str) -> Result<Option<Login>> {
        if let Some(helper) = self.helper(registry) {
            return query_helper(helper, registry);
        }
        let auths = self.fields.get("auths").and_then(Value::as_object);
        let mut entries: Vec<_> = auths.into_iter().flatten().filter(|(name, _)| is_same_registry(name, registry)).collect();
        // A registry can be listed under several spellings. Docker prefers the exact one.
        entries.order_by_key(|(name, _)| name.as_str() != registry_key(registry));
        let unusable = |why: &str| Error::usage(format!("the login for {registry} in {} {why}", self.path.display()));
        entries.into_iter().find_map(|(_, entry)| parse_auth_entry(entry).map_err(unusable).transpose()).transpose()
    }

    /// Saves a login. Returns a description of where it was saved: the credential helper or the file's path.
    pub fn save(&mut self, registry: &str, login: &Login) -> Result<String> {
        if let Some(helper) = self.helper(registry) {
            let secret = json!({ "ServerURL": registry_key(registry), "Username": login.user, "Secret": login.password });
            run_helper_checked(helper, "store", &secret.to_string())?;
            return Ok(format!("the helper {helper}"));
        }
        let auth = STANDARD.encode(format!("{}:{}", login.user, login.password));
        let mut auths = match self.fields.remove("auths") {
            Some(Value::Object(auths)) => auths,
            _ => Map::new(),
        };
        // Remove older logins that are stored under another spelling of the same registry.
        auths.retain(|name, _| !is_same_registry(name, registry));
        auths.insert(registry_key(registry).to_owned(), json!({ "auth": auth }));
        self.fields.insert("auths".to_owned(), auths.into());
        self.write().map(|()| self.path.display().to_string())
    }

    /// Deletes the login for a registry. Returns whether one existed.
    pub fn remove(&mut self, registry: &str) -> Result<bool> {
        if let Some(helper) = self.helper(registry) {
            let known = query_helper(helper, registry)?.is_some();
            return run_helper_checked(helper, "erase", registry_key(registry)).map(|_| known);
        }
        let Some(auths) = self.fields.get_mut("auths").and_then(Value::as_object_mut) else { return Ok(false) };
        let before = auths.len();
        auths.retain(|name, _| !is_same_registry(name, registry));
        if auths.len() == before {
            return Ok(false);
        }
        self.write().map(|()| true)
    }

    /// Replaces the file atomically. The new file is readable only by its owner.
    fn write(&self) -> Result<()> {
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        let fresh = path.with_extension(format!("json.{}", std::process::id()));
        let text = serde_json::to_vec_pretty(&self.fields).map_err(|error| Error::failed(error.to_string()))?;
        let written = (|| {
            path.parent().map_or(Ok(()), |folder| fs::DirBuilder::new().recursive(true).mode(0o700).create(folder))?;
            let mut file = File::options().write(true).create_new(true).mode(0o600).open(&fresh)?;
            file.write_all(&text)?;
            fs::rename(&fresh, &path)
        })();
        written.map_err(|error| {
            let _ = fs::remove_file(&fresh);
            Error::failed(format!("cannot write {}: {error}", path.display()))
        })
    }
}

fn login(user: &str, password: &str) -> Login {
    Login { user: user.to_owned(), password: password.to_owned() }
}

/// Returns the key under which Docker stores a registry's login.
fn registry_key(registry: &str) -> &str {
    if registry == external::HUB { DOCKER_HUB_KEY } else { registry }
}

fn is_same_registry(stored_key: &str, registry: &str) -> bool {
    external::canonical_name(stored_key).is_ok_and(|name| name == registry)
}

/// Parses one entry of `auths`, with Docker's precedence: `identitytoken`, `auth`, then `username` and `password`.
///
/// The error text continues the sentence "the login for … in …", and never contains a value from the entry.
fn parse_auth_entry(entry: &Value) -> Result<Option<Login>, &'static str> {
    // Go matches JSON fields without regard to case, so Docker also reads `Username` and `identityToken`.
    let fields = || entry.as_object().into_iter().flatten();
    let field = |wanted: &str| {
        fields()
            .filter(|(name, _)| name.eq_ignore_ascii_case(wanted))
            .find_map(|(_, value)| value.as_str().filter(|text| !text.is_empty()))
    };
    if let Some(token) = field("identitytoken") {
        return Ok(Some(login(Login::IDENTITY_TOKEN_USER, token)));
    }
    if let Some(auth) = field("auth") {
        // The `base64` command wraps long lines, and Docker's decoder ignores the line breaks.
        let decoded = STANDARD.decode(auth.replace(['\r', '\n'], "")).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let pair = decoded.as_deref().and_then(|text| text.split_once(':'));
        let (user, password) = pair.ok_or("has an auth field that is not user:password in base64")?;
        // Docker may pad the password with NUL bytes.
        return Ok(Some(login(user, password.trim_end_matches('\0'))));
    }
    match (field("username"), field("password")) {
        (Some(user), Some(password)) => Ok(Some(login(user, password))),
        (None, None) if field("registrytoken").is_some() => Err("is a registrytoken, which is not supported: use roost login"),
        (None, None) => Ok(None),
        _ => Err("needs both a username and a password"),
    }
}

/// The text that a credential helper prints on standard output when it has no login. The helper protocol defines it.
const NOT_FOUND_OUTPUT: &[u8] = b"credentials not found";

/// Fetches the login for a registry from a credential helper.
fn query_helper(helper: &str, registry: &str) -> Result<Option<Login>> {
    let answer = run_helper(helper, "get", registry_key(registry))?;
    if !answer.status.success() && answer.stdout.starts_with(NOT_FOUND_OUTPUT) {
        return Ok(None);
    }
    let answer = check_helper_status(helper, answer)?;
    let answer: Value = serde_json::from_slice(&answer)
        .map_err(|error| Error::failed(format!("docker-credential-{helper} did not return a valid login: {error}")))?;
    match (answer["Username"].as_str(), answer["Secret"].as_str()) {
        (Some(user), Some(password)) if !user.is_empty() => Ok(Some(login(user, password))),
        _ => Ok(None),
    }
}

fn run_helper_checked(helper: &str, verb: &str, input: &str) -> Result<Vec<u8>> {
    check_helper_status(helper, run_helper(helper, verb, input)?)
}

fn check_helper_status(helper: &str, answer: Output) -> Result<Vec<u8>> {
    if answer.status.success() {
        return Ok(answer.stdout);
    }
    Err(Error::failed(format!("docker-credential-{helper}: {}", String::from_utf8_lossy(&answer.stdout).trim())))
}

/// Runs a credential helper and collects its output. Secrets are passed only through pipes, never as arguments.
fn run_helper(helper: &str, verb: &str, input: &str) -> Result<Output> {
    let program = format!("docker-credential-{helper}");
    if !helper.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Err(Error::usage(format!("{helper:?} is not a valid credential helper")));
    }
    let failed = |error: std::io::Error| Error::failed(format!("{program} cannot be run: {error}"));
    let mut child = Command::new(&program)
        .arg(verb)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        // Ignore write errors: a helper that exits without reading its input reports its own error.
        let _ = stdin.write_all(input.as_bytes());
    }
    let stdout = child.stdout.take().map(|out| read_helper_output(OwnedFd::from(out).into())).unwrap_or_else(|| Ok(Vec::new()));
    if stdout.is_err() {
        let _ = child.kill();
    }
    let status = wait_or_kill(&mut child).map_err(failed)?;
    Ok(Output { status, stdout: stdout.map_err(failed)?, stderr: Vec::new() })
}

/// Waits for a helper to exit after its output has been read, and kills it after [`EXIT_TIMEOUT`].
fn wait_or_kill(child: &mut Child) -> std::io::Result<ExitStatus> {
    let closed = base::env::instant();
    while closed.elapsed() < EXIT_TIMEOUT {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    child.kill()?;
    child.wait()
}

/// Reads a helper's output to the end. Fails after [`HELPER_TIMEOUT`], or if the output exceeds [`MAX_OUTPUT_BYTES`].
fn read_helper_output(mut out: File) -> std::io::Result<Vec<u8>> {
    let (mut text, began) = (Vec::new(), base::env::instant());
    loop {
        let left = HELPER_TIMEOUT.saturating_sub(began.elapsed());
        let mut ready = [PollFd::new(out.as_fd(), PollFlags::POLLIN)];
        if left.is_zero() || poll(&mut ready, PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX))? == 0 {
            return Err(std::io::Error::other(format!("it has not answered for {} s", HELPER_TIMEOUT.as_secs())));
        }
        let mut piece = [0; 4096];
        match out.read(&mut piece)? {
            0 => return Ok(text),
            length => text.extend_from_slice(&piece[..length]),
        }
        if text.len() > MAX_OUTPUT_BYTES {
            return Err(std::io::Error::other("its output is too long for a login"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_saved_in_dockers_format_and_other_settings_are_preserved() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("new/config.json");
        let mut kept = DockerConfig::read(path.clone()).unwrap();
        kept.fields.insert("detachKeys".to_owned(), json!("ctrl-x"));
        kept.fields.insert("auths".to_owned(), json!({ "https://registry.example:5000/v1/": { "auth": "b2xkOm9sZA==" } }));
        kept.save("docker.io", &login("me", "a:b")).unwrap();
        kept.save("registry.example:5000", &login("you", "c")).unwrap();
        let text: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        assert_eq!(text["auths"][DOCKER_HUB_KEY]["auth"], json!("bWU6YTpi"));
        assert_eq!(text["detachKeys"], json!("ctrl-x"));
        let mode = std::os::unix::fs::PermissionsExt::mode(&fs::metadata(&path).unwrap().permissions());
        assert_eq!(mode & 0o777, 0o600);
        let mut kept = DockerConfig::read(path).unwrap();
        assert_eq!(kept.find("docker.io").unwrap(), Some(login("me", "a:b")));
        assert_eq!(kept.find("ghcr.io").unwrap(), None);
        assert!(kept.remove("docker.io").unwrap() && !kept.remove("docker.io").unwrap());
        assert_eq!(kept.find("registry.example:5000").unwrap(), Some(login("you", "c")));
        kept.fields.insert("auths".to_owned(), json!([]));
        kept.save("ghcr.io", &login("me", "d")).unwrap();
        assert_eq!(kept.find("ghcr.io").unwrap(), Some(login("me", "d")));
    }

    #[test]
    fn every_form_of_an_entry_is_read_with_dockers_precedence() {
        let find = |auths: Value| {
            let fields = json!({ "auths": auths }).as_object().unwrap().clone();
            DockerConfig { path: PathBuf::new(), fields }.find("z.example").unwrap()
        };
        for (entry, expected) in [
            (json!({ "username": "me", "password": "a:b" }), Some(login("me", "a:b"))),
            (json!({ "Username": "me", "Password": "p", "auth": "" }), Some(login("me", "p"))),
            (json!({ "username": "old", "password": "old", "auth": "bWU6\nYTpi" }), Some(login("me", "a:b"))),
            (json!({ "auth": "bWU6", "identitytoken": "refresh" }), Some(login("<token>", "refresh"))),
            (json!({ "email": "me@example.org" }), None),
        ] {
            assert_eq!(find(json!({ "https://z.example/v2/": entry })), expected);
        }
        let named = |user: &str| json!({ "username": user, "password": "p" });
        assert_eq!(find(json!({ "https://z.example": named("url"), "z.example": named("exact") })), Some(login("exact", "p")));
        assert_eq!(find(json!({ "https://z.example": named("url"), "z.example": {} })), Some(login("url", "p")));
    }

    #[test]
    fn endless_helper_output_is_rejected() {
        let mut endless = Command::new("cat").arg("/dev/zero").stdout(Stdio::piped()).spawn().unwrap();
        let out = File::from(OwnedFd::from(endless.stdout.take().unwrap()));
        assert_eq!(read_helper_output(out).unwrap_err().to_string(), "its output is too long for a login");
        endless.wait().unwrap();
    }

    #[test]
    fn a_helper_that_does_not_exit_is_killed() {
        let mut stays = Command::new("sleep").arg("600").spawn().unwrap();
        assert!(!wait_or_kill(&mut stays).unwrap().success());
        let mut goes = Command::new("true").spawn().unwrap();
        assert!(wait_or_kill(&mut goes).unwrap().success());
    }

    #[test]
    fn unusable_entries_and_helpers_are_reported() {
        let kept = |all: Value| DockerConfig { path: PathBuf::new(), fields: all.as_object().unwrap().clone() };
        for (entry, says) in [
            (json!({ "auth": "hunter2!" }), "not user:password in base64"),
            (json!({ "password": "hunter2" }), "both a username and a password"),
            (json!({ "registrytoken": "hunter2" }), "registrytoken"),
        ] {
            let message = kept(json!({ "auths": { "a.example": entry } })).find("a.example").unwrap_err().message;
            assert!(message.contains(says) && !message.contains("hunter2"), "{message}");
        }
        let evil = kept(json!({ "credsStore": "../../bin/x" }));
        assert!(evil.find("a.example").unwrap_err().message.contains("not a valid credential helper"));
        let absent = kept(json!({ "credHelpers": { "a.example": "of-nobody" } }));
        assert!(absent.find("a.example").unwrap_err().message.contains("docker-credential-of-nobody cannot be run"));
        assert_eq!(absent.find("b.example").unwrap(), None);
    }
}
