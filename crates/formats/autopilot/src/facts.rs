//! The facts that an application's stack is worked out from.

use crate::{Choices, ClusterFacts, source::Files};
use api::{
    Name,
    image::ImageConfig,
    resource::{Acme, Backup, Secret, Tls},
    spec::JobDefinition,
    stack::StackObject,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use catalogue::Part;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The [`Facts::origin`] of an application that is made from a Compose file.
pub(crate) const COMPOSE_ORIGIN: &str = "Compose file";

pub struct Facts {
    /// The name of the application and of its stack.
    pub name: Name,
    /// What the application is made from, without a version, such as `image nginx`.
    pub origin: String,
    pub input: Input,
    pub choices: Choices,
    pub certificate: Certificate,
    /// The keys of the backups. A push has none, so its new backups get a passphrase that the cluster keeps.
    pub keys: Option<BackupKeys>,
    pub cluster: ClusterFacts,
}

/// What the source says about the application.
pub enum Input {
    /// An image. One that is built from a folder has the files that describe that folder.
    Image { image: Image, files: Option<Files> },
    /// The image that runs already, with the processes that the stack remembers.
    Deployed { image: Image },
    /// An app of the store, with the image of each part that is not a managed database. The app itself is the last part.
    App { parts: Vec<Part>, images: BTreeMap<Name, Image> },
    /// A Compose project, with its main service's image.
    Compose { project: ComposeProject, image: Image },
}

/// An image that an application runs.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "AutopilotImage")]
pub struct Image {
    /// The image's name.
    pub name: String,
    /// The configuration that a dry run assumes for an image that is not built yet. Default: that of the cluster's image.
    #[serde(default)]
    pub config: Option<ImageConfig>,
}

/// A Compose project that has been translated to the objects of a stack.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ComposeProject {
    /// The jobs, by name.
    pub jobs: BTreeMap<Name, JobDefinition>,
    /// The other objects.
    pub resources: Vec<StackObject>,
    /// What works differently than in Docker.
    pub notes: Vec<String>,
    /// The job that gets the site and the scaling rule.
    pub main: Name,
    /// The service of that job.
    pub service: String,
    /// The TCP ports under that service's `ports` and `expose`.
    pub ports: Vec<u16>,
    /// Why it is the main service.
    pub reason: String,
}

/// The certificate that an application's sites get. Default: as in the previous run, or else a self-signed one.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AutopilotCertificate")]
pub struct Certificate {
    /// Uses a self-signed certificate.
    pub self_signed: bool,
    /// Uses this certificate.
    pub tls: Option<Tls>,
    /// Orders a certificate from this CA.
    pub acme: Option<Acme>,
}

/// The passphrase and the credentials of a backup's repository.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupKeys {
    /// The repository's passphrase.
    pub passphrase: Option<String>,
    /// A private SSH key, or an AWS credentials file.
    pub credentials: Option<String>,
    /// Lines of `known_hosts`.
    pub known_hosts: Option<String>,
    /// The region of the S3 bucket. An empty text removes the setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3_region: Option<String>,
    /// How requests name the S3 bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3_lookup: Option<api::backup::BucketLookup>,
}

/// Returns a secret with this value.
pub(crate) fn secret(value: &str) -> Secret {
    Secret { value: Some(STANDARD.encode(value)), sealed: None }
}

impl BackupKeys {
    /// Puts the keys into a backup. It keeps the credentials that are not given.
    pub fn apply(&self, spec: &mut Backup) {
        spec.passphrase = self.passphrase.as_deref().map(secret).unwrap_or_default();
        spec.credentials = self.credentials.as_deref().map(secret).or(spec.credentials.take());
        spec.known_hosts = self.known_hosts.clone().or(spec.known_hosts.take());
        spec.s3_region = self.s3_region.clone().or(spec.s3_region.take()).filter(|region| !region.is_empty());
        // `auto` is stored as no setting, which earlier releases can read.
        spec.s3_lookup = self.s3_lookup.or(spec.s3_lookup).filter(|style| *style != api::backup::BucketLookup::Auto);
    }
}
