//! Builds the directory that is mounted into each managed service's container: its configuration, its secrets, and the script
//! that controls its program.

use api::{
    assignment::ProjectedText,
    network::request_chain::SCRIPT,
    resource::{Secret, Tls},
};
use std::sync::Arc;

/// The files in the configuration directory of one managed service container.
pub struct ConfigDir(Vec<ConfigFile>);

/// One file of a [`ConfigDir`].
pub struct ConfigFile {
    /// The file's name within the directory.
    pub name: String,
    pub text: ProjectedText,
    /// The permission bits. The file belongs to root and to the group of the program's worker processes.
    pub mode: u32,
}

impl ConfigDir {
    /// Creates a directory that contains only the given control script.
    pub(crate) fn new(script: &str) -> Self {
        Self(vec![ConfigFile { name: SCRIPT.to_owned(), text: ProjectedText::Plain(script.into()), mode: 0o555 }])
    }

    /// Adds a file that every user in the container can read.
    pub(crate) fn add_text(&mut self, name: &str, text: impl Into<Arc<str>>) {
        self.0.push(ConfigFile { name: name.to_owned(), text: ProjectedText::Plain(text.into()), mode: 0o444 });
    }

    /// Adds a secret that only root can read.
    pub(crate) fn add_secret(&mut self, name: &str, secret: &Secret) {
        self.add_sealed(name, secret, 0o400);
    }

    /// Adds a secret that worker processes can read too.
    pub(crate) fn add_shared_secret(&mut self, name: &str, secret: &Secret) {
        self.add_sealed(name, secret, 0o440);
    }

    fn add_sealed(&mut self, name: &str, secret: &Secret, mode: u32) {
        self.0.extend(secret.sealed.clone().map(|sealed| ConfigFile {
            name: name.to_owned(),
            text: ProjectedText::Sealed(sealed),
            mode,
        }));
    }

    /// Adds a certificate as `<name>.crt` and its key as `<name>.crt.key`, where HAProxy expects to find it.
    pub(crate) fn add_certificate(&mut self, name: &str, tls: &Tls) {
        self.add_text(&format!("{name}.crt"), Arc::clone(&tls.certificate));
        self.add_secret(&format!("{name}.crt.key"), &tls.key);
    }

    /// Returns the name and content of every file.
    pub fn contents(&self) -> Vec<(String, ProjectedText)> {
        self.0.iter().map(|file| (file.name.clone(), file.text.clone())).collect()
    }

    /// Returns the files in the order in which they were added.
    pub fn into_files(self) -> Vec<ConfigFile> {
        self.0
    }
}
