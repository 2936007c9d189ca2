//! SSH host key checks. ssh verifies the key itself. A `KnownHostsCommand` (ssh_config(5)) records which key was offered, and
//! approves a pinned one.

use api::Error;
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use tokio::process::Command;

/// The `KnownHostsCommand` script. Its arguments are the pinned fingerprint, the reason for the lookup, the host, and the key's
/// type, bytes and fingerprint.
const SCRIPT: &str = r#"[ "$2" = HOSTNAME ] || exit 0
echo "$3 $4 $6" >>"$0.offered"
[ "$6" != "$1" ] || echo "$3 $4 $5"
"#;

/// The check of one machine's host key.
pub struct HostKey {
    script: PathBuf,
    pinned: Option<String>,
    /// The user's SSH settings for this host, as `ssh -G` prints them.
    settings: String,
}

impl HostKey {
    /// Writes the script into `folder`, which must be a private directory.
    pub fn new(folder: &Path, pinned: Option<String>, settings: String) -> io::Result<Self> {
        let script = folder.join("host-key");
        fs::write(&script, SCRIPT)?;
        Ok(Self { script, pinned, settings })
    }

    fn setting(&self, key: &str) -> Option<&str> {
        self.settings.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '))
    }

    /// Returns the ssh options for the check. They never weaken the user's own settings.
    pub fn options(&self) -> Vec<String> {
        let strict = self.pinned.is_some() || self.setting("stricthostkeychecking") == Some("true");
        let mut options = vec![format!("StrictHostKeyChecking={}", if strict { "yes" } else { "accept-new" })];
        if self.pinned.is_some() || self.setting("knownhostscommand").is_none() {
            let pinned = self.pinned.as_deref().unwrap_or("none");
            options.push(format!("KnownHostsCommand=/bin/sh {} {pinned} %I %H %t %K %f", self.script.display()));
        }
        if self.pinned.is_some() {
            let files = ["UserKnownHostsFile=/dev/null", "GlobalKnownHostsFile=/dev/null"];
            let others = ["VerifyHostKeyDNS=no", "NoHostAuthenticationForLocalhost=no"];
            options.extend(files.into_iter().chain(others).map(str::to_owned));
        }
        options
    }

    /// Returns an error if the machine offered none of the expected keys. Call this after a failed login.
    pub async fn mismatch_error(&self) -> Option<Error> {
        let text = fs::read_to_string(self.script.with_extension("offered")).ok()?;
        let offered: Vec<[&str; 3]> =
            text.lines().filter_map(|line| line.split(' ').collect::<Vec<_>>().try_into().ok()).collect();
        let [host, kind, first] = *offered.first()?;
        let expected = match &self.pinned {
            Some(pinned) => vec![(pinned.clone(), "pinned")],
            // For a host certificate, known_hosts holds the signer's key and not the host's, so there is nothing to compare.
            None if kind.contains("-cert-") => return None,
            None => self.known_fingerprints(host).await,
        };
        if expected.is_empty() || expected.iter().any(|(known, _)| offered.iter().any(|key| key[2] == known)) {
            return None;
        }
        let mut error = Error::not_allowed(format!("the host key of {host} is not the expected one"));
        error.details.extend(expected.iter().map(|(known, source)| format!("expected {known} ({source})")));
        let hint = "if the machine was reinstalled, read its fingerprint at its console and give it with --host-key";
        Some(error.detail(format!("offered  {first} ({kind})")).hint(hint))
    }

    /// Returns the host's fingerprints from the known_hosts files, each with its file.
    async fn known_fingerprints(&self, host: &str) -> Vec<(String, &str)> {
        let mut known = Vec::new();
        let lists = ["userknownhostsfile", "globalknownhostsfile"].map(|key| self.setting(key).unwrap_or_default());
        for file in lists.into_iter().flat_map(str::split_whitespace) {
            let Ok(found) = Command::new("ssh-keygen").args(["-l", "-F", host, "-f", file]).output().await else { continue };
            let text = String::from_utf8_lossy(&found.stdout);
            known.extend(text.split_whitespace().filter(|word| word.starts_with("SHA256:")).map(|word| (word.to_owned(), file)));
        }
        known
    }
}
