//! The facts that an application's stack is worked out from.

use super::{choices::Choices, dependencies::Files};
use crate::command::backup::Keys;
use api::{
    Name,
    image::ImageConfig,
    resource::{Acme, Tls},
};
use catalogue::Part;
use compose::translate::Translation;
use std::collections::BTreeMap;

pub struct Facts {
    /// The name of the application and of its stack.
    pub name: Name,
    /// What the application is made from, without a version, such as `image nginx`.
    pub origin: String,
    pub input: Input,
    pub choices: Choices,
    pub certificate: Certificate,
    /// The passphrase and credentials of the backups, as far as flags give them.
    pub keys: Keys,
    pub cluster: super::cluster::ClusterFacts,
}

/// What the source says about the application.
pub enum Input {
    /// An image. One that is built from a folder has that folder's dependency files.
    Image { image: Image, files: Option<Files> },
    /// An app of the store, with the image of each part that is not a managed database. The app itself is the last part.
    App { parts: Vec<Part>, images: BTreeMap<Name, Image> },
    /// A Compose project, with its main service and that service's image.
    Compose { translation: Box<Translation>, main: Service, image: Image },
}

pub struct Image {
    pub name: String,
    /// The image's configuration. It is unknown in a dry run if the cluster lacks the image.
    pub config: Option<ImageConfig>,
}

/// The service of a Compose project that gets the site and the scaling rule.
pub struct Service {
    pub name: String,
    /// The TCP ports under its `ports` and `expose`.
    pub ports: Vec<u16>,
    /// Why it is the main service.
    pub reason: &'static str,
}

/// The certificate that the flags ask for.
#[derive(Default)]
pub struct Certificate {
    pub self_signed: bool,
    pub tls: Option<Tls>,
    pub acme: Option<Acme>,
}
