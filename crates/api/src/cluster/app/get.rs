//! Getting an app of the store: what is asked for, and what is said while it is made.

use crate::{
    error::Error,
    image::ImageProgress,
    primitives::{name::Name, quantity::Span},
    spec::PublishedPort,
    view::Login,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// What an app is made from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Its makers' image.
    Image,
    /// Debian's packages.
    Packages,
}

/// An app of the store that somebody wants. Everything but `app` may be absent.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct GetRequest {
    /// Which app of the catalogue.
    pub app: String,
    /// Files of apps in the form of the catalogue, by name. One of the same name takes the place of the catalogue's.
    pub files: BTreeMap<String, String>,
    /// Address people reach it at: a host name, or a URL.
    pub url: Option<String>,
    /// Serve it by HTTPS, with a self-signed certificate unless `acme` is given or the site has one.
    pub https: bool,
    /// Serve it by HTTPS with a certificate of this CA.
    pub acme: Option<crate::resource::Acme>,
    /// Settings of the app.
    pub settings: BTreeMap<String, String>,
    /// Further ports of its server that lead to it.
    pub publish: Vec<PublishedPort>,
    /// Its server; chosen when absent.
    pub server: Option<Name>,
    /// What it is made from; its makers' image when absent, and packages where that cannot be pulled.
    pub from: Option<Origin>,
    /// Kind of database: `mysql`; the app's first choice when absent.
    pub database: Option<String>,
    /// Who pulls images, by their names as the catalogue has them. Nobody in particular when absent.
    pub logins: BTreeMap<String, Login>,
    /// Longest wait for each of its containers to be healthy, in milliseconds. Default: 10 minutes.
    #[serde(default = "default_timeout")]
    pub timeout: Span,
    /// Go on with the making of this generation, whose progress broke off.
    pub resume: Option<u64>,
    /// Only say what would be done.
    pub dry_run: bool,
}

/// The image that an app is made from, to be had in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AppImageRequest {
    /// Which app of the catalogue.
    pub app: String,
    /// Files of apps in the form of the catalogue, by name. One of the same name takes the place of the catalogue's.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// What it is made from; its makers' image when absent, and packages where that cannot be pulled.
    #[serde(default)]
    pub from: Option<Origin>,
    /// The Debian release whose packages it is made from. Default: bookworm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Who pulls it.
    #[serde(default)]
    pub login: Option<Login>,
}

/// Ten minutes.
pub const fn default_timeout() -> Span {
    Span::seconds(600)
}

/// Without the values of settings, which may be passwords.
impl fmt::Debug for GetRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {:?}", self.app, self.settings.keys())
    }
}

/// What is said while an app or its image is being got, a line each. The last one is `would`, `done` or `failed`; of an image alone, that the
/// image is done.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GetProgress {
    /// An image that it is made from is on its way.
    Image {
        /// The image.
        name: String,
        /// How it comes.
        progress: ImageProgress,
    },
    /// Something worth knowing, in a sentence.
    Note(String),
    /// Its containers are about to be made.
    Begun {
        /// The version of its record.
        generation: u64,
        /// Passwords of the app itself that were made just now. They are shown this once.
        secrets: BTreeMap<String, String>,
    },
    /// These containers are there, and start, each after those that it waits for.
    Made(Vec<Name>),
    /// Nothing was done: this would be, a line each.
    Would(Vec<String>),
    /// All of it is there and healthy.
    Done(Box<InstalledApp>),
    /// Why nothing of it is left that was not there before.
    Failed(Error),
}

/// An app that is there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Got")]
pub struct InstalledApp {
    /// What it is called.
    pub name: Name,
    /// Which app of the catalogue it is.
    pub app: String,
    /// The address people reach it at.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Where each container is, as server:container.
    pub containers: Vec<String>,
    /// Passwords of the app itself that were made just now.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
    /// What else to know of the app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notes: Option<String>,
}
