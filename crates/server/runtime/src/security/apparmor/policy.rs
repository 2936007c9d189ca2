//! Loads Roost's profile and its empty policy namespace into the kernel.

use super::{attribute, request};
use model::spec::AppArmor;
use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The directory of all policy namespaces.
const NAMESPACES: &str = "/sys/kernel/security/apparmor/policy/namespaces";
/// The directory of Roost's policy namespace. Creating the directory creates the namespace.
const NAMESPACE: &str = "/sys/kernel/security/apparmor/policy/namespaces/roost";
/// The file that unloads the profile whose name is written to it.
const UNLOAD: &str = "/sys/kernel/security/apparmor/.remove";
/// The copy of the profile for AppArmor's own tools. `aa-remove-unknown` unloads every profile that has no such file.
const FILE: &str = "/etc/apparmor.d/roost";
/// The name under which [`FILE`] is written. The parser skips hidden files.
const NEW_FILE: &str = "/etc/apparmor.d/.roost.new";
/// The file that fixes which kinds of rule the profile has to give. Parsers before version 3 have none.
const ABI_FILE: &str = "/etc/apparmor.d/abi/3.0";
const RULES: &str = include_str!("default.profile");

/// The reason why containers on this server run without Roost's AppArmor profile.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppArmorGap {
    /// The kernel lacks AppArmor, or was booted without it.
    #[error("AppArmor is not enabled in this server's kernel")]
    Off,
    /// Roost runs under this label, which its containers inherit.
    #[error("Roost itself is confined by {0}")]
    Confined(String),
    /// The kernel's policy cannot be read or changed, as in most containers.
    #[error("Roost has no access to the kernel's AppArmor policy: {0}")]
    Refused(String),
    /// `apparmor_parser` is not installed.
    #[error("apparmor_parser is missing; install the package apparmor, and restart Roost")]
    NoParser,
    /// `apparmor_parser` failed with this message.
    #[error("apparmor_parser cannot load Roost's profile: {0}")]
    Parser(String),
}

impl From<io::Error> for AppArmorGap {
    fn from(error: io::Error) -> Self {
        Self::Refused(error.to_string())
    }
}

/// Loads this version's profile, which replaces an earlier one also for running containers, and saves it for AppArmor's tools.
/// The agent waits for this when it starts, so a profile that is loaded and saved is not compiled again.
pub fn install() -> Result<(), AppArmorGap> {
    check_unconfined()?;
    if is_saved() && is_loaded().unwrap_or(false) {
        return Ok(());
    }
    match load("--replace") {
        Ok(()) => save().unwrap_or_else(|error| tracing::warn!(%error, "aa-remove-unknown would unload Roost's profile")),
        Err(gap) if is_loaded()? => tracing::warn!(%gap, "containers get the AppArmor profile that is already loaded"),
        Err(gap) => return Err(gap),
    }
    Ok(try_change(AppArmor::PROFILE)?)
}

/// Checks that a container that starts now would get Roost's profile. This changes nothing.
pub fn check() -> Result<(), AppArmorGap> {
    check_unconfined()?;
    if is_loaded()? { Ok(()) } else { load("--skip-kernel-load") }
}

/// Removes Roost's profile, its file and the policy namespace, if they exist.
pub fn remove() {
    // A Roost without access to the policy, as in a sandbox, may share `/etc` with the one that wrote the file.
    if let Ok(_lock) = lock_namespaces() {
        let _ = fs::remove_dir(NAMESPACE);
        let _ = fs::remove_file(FILE);
        let _ = fs::write(UNLOAD, AppArmor::PROFILE);
    }
}

/// Loads the profile unless the kernel has it. It is missing after `aa-teardown`, for example.
pub(super) fn ensure_loaded() -> Result<(), AppArmorGap> {
    check_unconfined()?;
    if is_loaded()? {
        return Ok(());
    }
    load("--replace")?;
    Ok(try_change(AppArmor::PROFILE)?)
}

/// Creates the policy namespace unless it exists.
pub(super) fn create_namespace() -> Result<(), AppArmorGap> {
    check_unconfined()?;
    let _lock = lock_namespaces()?;
    if !Path::new(NAMESPACE).try_exists()? {
        fs::create_dir(NAMESPACE)?;
    }
    Ok(())
}

/// Asks the kernel whether it would allow a change to this profile. It must be loaded, and a surrounding container may forbid it.
pub(super) fn try_change(name: &str) -> io::Result<()> {
    request("current", &format!("permprofile {name}"))
}

fn check_unconfined() -> Result<(), AppArmorGap> {
    let label = attribute("self", "current").ok_or(AppArmorGap::Off)?;
    // Since AppArmor 4, some programs have a profile that only names them, and pass it on to their children.
    if label == AppArmor::UNCONFINED || label.ends_with(" (unconfined)") { Ok(()) } else { Err(AppArmorGap::Confined(label)) }
}

/// Locks the directory of all policy namespaces. If two processes create the same namespace at once, as containers would after a
/// boot, Linux 6.12 hits a `BUG` in `ns_mkdir_op`, and every later attempt hangs.
fn lock_namespaces() -> io::Result<fs::File> {
    let directory = fs::File::open(NAMESPACES)?;
    directory.lock()?;
    Ok(directory)
}

fn is_loaded() -> io::Result<bool> {
    match try_change(AppArmor::PROFILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        other => other.map(|()| true),
    }
}

fn text() -> String {
    if Path::new(ABI_FILE).exists() { format!("abi <abi/3.0>,\n\n{RULES}") } else { RULES.to_owned() }
}

/// Whether [`FILE`] has this version's profile. It is written only after the kernel has loaded that profile.
fn is_saved() -> bool {
    fs::read_to_string(FILE).is_ok_and(|saved| saved == text())
}

fn save() -> io::Result<()> {
    if is_saved() {
        return Ok(());
    }
    let mut file = fs::File::create(NEW_FILE)?;
    file.write_all(text().as_bytes())?;
    file.sync_all()?;
    fs::rename(NEW_FILE, FILE)
}

fn find_parser() -> Option<PathBuf> {
    let directories = ["/usr/sbin", "/sbin", "/usr/bin", "/usr/local/sbin"];
    directories.iter().map(|directory| Path::new(directory).join("apparmor_parser")).find(|path| path.exists())
}

/// Gives the profile to the parser, with the option that says what to do with it.
fn load(action: &str) -> Result<(), AppArmorGap> {
    nix::unistd::access(NAMESPACES, nix::unistd::AccessFlags::W_OK).map_err(io::Error::from)?;
    let failed = |error: io::Error| AppArmorGap::Parser(error.to_string());
    let mut command = Command::new(find_parser().ok_or(AppArmorGap::NoParser)?);
    command.args([action, "--skip-cache", "--quiet"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut parser = command.spawn().map_err(failed)?;
    // The text fits into the pipe. If the parser exits without reading it, its own message says why.
    let written = parser.stdin.take().map_or(Ok(()), |mut input| input.write_all(text().as_bytes()));
    let output = parser.wait_with_output().map_err(failed)?;
    if output.status.success() {
        return written.map_err(failed);
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(AppArmorGap::Parser(said.trim().lines().next_back().map_or_else(|| output.status.to_string(), str::to_owned)))
}
