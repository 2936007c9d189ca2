//! Builds the directory that is mounted into each managed service's container: its configuration, its secrets, and the script
//! that controls its program.

use super::{Expansion, main_name};
use api::{
    ClusterState, Name,
    assignment::ProjectedText,
    network::request_chain::{SCRIPT, SERVICE_CONFIG_DIR, control_command},
    resource::{Secret, Tls, frontend::https::Frontend},
    spec::{ContainerTemplate, ImageRef, OnChange, ProjectedFile, Restart, Source},
};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// The id of the group `nogroup`, which worker processes run as.
const WORKER_GID: u32 = 65_534;

/// The files in the configuration directory of one managed service container.
pub struct ConfigDir(Vec<File>);

struct File {
    name: String,
    text: ProjectedText,
    mode: u32,
}

impl ConfigDir {
    /// Creates a directory that contains only the given control script.
    pub fn new(script: &str) -> Self {
        Self(vec![File { name: SCRIPT.to_owned(), text: ProjectedText::Plain(script.into()), mode: 0o555 }])
    }

    /// Adds a file that every user in the container can read.
    pub fn add_text(&mut self, name: &str, text: impl Into<Arc<str>>) {
        self.0.push(File { name: name.to_owned(), text: ProjectedText::Plain(text.into()), mode: 0o444 });
    }

    /// Adds a secret that only root can read.
    pub fn add_secret(&mut self, name: &str, secret: &Secret) {
        self.add_sealed(name, secret, 0o400);
    }

    /// Adds a secret that worker processes can read too.
    pub fn add_shared_secret(&mut self, name: &str, secret: &Secret) {
        self.add_sealed(name, secret, 0o440);
    }

    fn add_sealed(&mut self, name: &str, secret: &Secret, mode: u32) {
        self.0.extend(secret.sealed.clone().map(|sealed| File {
            name: name.to_owned(),
            text: ProjectedText::Sealed(sealed),
            mode,
        }));
    }

    /// Adds a certificate as `<name>.crt` and its key as `<name>.crt.key`, where HAProxy expects to find it.
    pub fn add_certificate(&mut self, name: &str, tls: &Tls) {
        self.add_text(&format!("{name}.crt"), Arc::clone(&tls.certificate));
        self.add_secret(&format!("{name}.crt.key"), &tls.key);
    }

    /// Returns the name and content of every file.
    pub fn contents(&self) -> Vec<(String, ProjectedText)> {
        self.0.iter().map(|file| (file.name.clone(), file.text.clone())).collect()
    }

    /// Returns the template of a container that mounts these files. The container starts by running the control script with
    /// `start`, and runs it with `apply` whenever a file changes.
    ///
    /// The files' contents are added to `into.texts`, under keys that include `name`, the name of the container or of its
    /// resource.
    pub fn into_container(self, name: &Name, image: &ImageRef, into: &mut Expansion) -> ContainerTemplate {
        let given = |File { name: file, text, mode }| {
            let key = format!("folder/{name}/{file}");
            into.texts.push((key.clone(), text));
            ProjectedFile {
                path: format!("{SERVICE_CONFIG_DIR}/{file}"),
                from: Source::Rendered(key),
                mode,
                uid: 0,
                gid: WORKER_GID,
            }
        };
        ContainerTemplate {
            entrypoint: Some(Vec::new()),
            command: Some(control_command(&["start"])),
            user: Some("0".to_owned()),
            files: self.0.into_iter().map(given).collect(),
            folders: vec![SERVICE_CONFIG_DIR.to_owned()],
            on_change: OnChange::Exec(control_command(&["apply"])),
            restart: Restart::Always,
            ..ContainerTemplate::new(main_name(), image.clone())
        }
    }
}

/// The current HTTPS state of a host name.
#[derive(Clone, Copy, Default)]
pub struct Https<'a> {
    /// The certificate to serve: the one issued through ACME, or else the one from the spec.
    pub tls: Option<&'a Tls>,
    /// The ACME account thumbprint with which HTTP-01 challenges are answered.
    pub thumbprint: Option<&'a str>,
}

impl<'a> Https<'a> {
    pub fn for_frontend(state: &'a ClusterState, front: Frontend<'a>) -> Self {
        let issued = front.acme.and(front.host).and_then(|host| state.issued.get(host));
        Self {
            tls: issued.and_then(|issued| issued.tls.as_ref()).or(front.tls),
            thumbprint: issued.and_then(|issued| issued.thumbprint.as_deref()),
        }
    }
}

/// Returns the name of the file that holds these backend CA certificates. Sites with the same CAs share the file.
pub fn ca_file(certificates: &str) -> String {
    format!("ca-{}.crt", hex::encode(&Sha256::digest(certificates)[..16]))
}

/// Returns the `:PORT` suffix for redirects to HTTPS, or an empty string if port 443 is published as 443 or not at all.
pub fn https_port_suffix(publish: &[api::spec::PublishedPort]) -> String {
    let port = publish.iter().filter(|port| port.container == 443).map(|port| port.host).min_by_key(|port| *port != 443);
    port.filter(|port| *port != 443).map(|port| format!(":{port}")).unwrap_or_default()
}
