//! The folder that each managed service is given: its configuration, its secrets, and one script that drives its program.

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

/// The group `nogroup`, which worker processes run as.
const WORKER_GID: u32 = 65_534;

/// Files of one container.
pub struct ConfigDir(Vec<File>);

struct File {
    name: String,
    text: ProjectedText,
    mode: u32,
}

impl ConfigDir {
    /// A folder with this script.
    pub fn new(script: &str) -> Self {
        Self(vec![File { name: SCRIPT.to_owned(), text: ProjectedText::Plain(script.into()), mode: 0o555 }])
    }

    /// Adds a file that everybody in the container can read.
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

    /// Adds `<name>.crt` and `<name>.crt.key`, which is where HAProxy looks for the key.
    pub fn add_certificate(&mut self, name: &str, tls: &Tls) {
        self.add_text(&format!("{name}.crt"), Arc::clone(&tls.certificate));
        self.add_secret(&format!("{name}.crt.key"), &tls.key);
    }

    /// Every file by name.
    pub fn contents(&self) -> Vec<(String, ProjectedText)> {
        self.0.iter().map(|file| (file.name.clone(), file.text.clone())).collect()
    }

    /// The container that the script starts and tells of changes. The texts go into the expansion, under a container's or record's name.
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

/// What a host name is served with now.
#[derive(Clone, Copy, Default)]
pub struct Https<'a> {
    /// Its certificate.
    pub tls: Option<&'a Tls>,
    /// What HTTP-01 challenges are answered with.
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

/// The name of the file with the CA certificates of backends. Sites with the same CAs share it.
pub fn ca_file(certificates: &str) -> String {
    format!("ca-{}.crt", hex::encode(&Sha256::digest(certificates)[..16]))
}

/// What follows the host in a redirect to HTTPS: nothing, or the port at which 443 is published.
pub fn https_port_suffix(publish: &[api::spec::PublishedPort]) -> String {
    let port = publish.iter().filter(|port| port.container == 443).map(|port| port.host).min_by_key(|port| *port != 443);
    port.filter(|port| *port != 443).map(|port| format!(":{port}")).unwrap_or_default()
}
