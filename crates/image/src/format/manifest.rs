//! Manifests, indexes and configurations as written by OCI and Docker tools: the parts we use, read leniently (`null` for an
//! empty list is common), written strictly.

use crate::{
    error::{Error, Result},
    format::{
        digest::Digest,
        health_check::{self, Healthcheck},
    },
};
use api::{
    image::{self, ImageConfig},
    spec::ContainerKind,
};
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, BTreeSet};

/// Largest manifest or index taken: the limit registries use.
pub const MAX_MANIFEST: u64 = 4 << 20;
/// Largest configuration taken.
pub const MAX_CONFIG: u64 = 8 << 20;
/// Most layers: overlay takes 500 lower directories (fs/overlayfs/params.h, OVL_MAX_STACK).
pub const MAX_LAYERS: usize = 500;

/// Label of an image's configuration that says which kind of container it is for: `system`, else an application.
pub const KIND_LABEL: &str = "roost.kind";
const SYSTEM: &str = "system";
/// Label that a recipe gives an image whose check is no command.
const CHECK_LABEL: &str = "roost.check";

/// Media types of this crate's own manifests (OCI image specification).
pub const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
/// Of configurations.
pub const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
/// Of configurations of images, by whomever.
pub const CONFIG_TYPES: [&str; 2] = [CONFIG_TYPE, "application/vnd.docker.container.image.v1+json"];
/// Of indexes.
pub const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";

/// Content somewhere else.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// What it is.
    #[serde(default)]
    pub media_type: String,
    /// Which.
    pub digest: Digest,
    /// Bytes.
    pub size: u64,
    /// For which machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
    /// Whatever its makers wrote.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl Descriptor {
    /// Of content with nothing more to say about it.
    pub fn new(media_type: &str, digest: Digest, size: u64) -> Self {
        Self { media_type: media_type.to_owned(), digest, size, platform: None, annotations: BTreeMap::new() }
    }
}

/// A kind of machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// `amd64`, `arm64`.
    #[serde(default)]
    pub architecture: String,
    /// `linux`.
    #[serde(default)]
    pub os: String,
    /// `v7`, `v3`; empty for the baseline of the architecture.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub variant: String,
    /// Features that the operating system must have. A Linux server claims none.
    #[serde(default, rename = "os.features", deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub os_features: Vec<String>,
}

impl Platform {
    /// How well it suits a Linux machine: 0 is best, and `None` means that the machine cannot run it.
    fn rank(&self, machine: &image::Platform) -> Option<u32> {
        machine
            .rank(&image::Platform::new(&self.architecture, &self.variant))
            .filter(|_| is_linux(&self.os) && self.os_features.is_empty())
    }

    /// Its name in messages, which leaves out Linux: `arm/v7`, `windows/amd64`.
    fn name(&self) -> String {
        let os = if is_linux(&self.os) { "" } else { &self.os };
        let parts: Vec<&str> = [os, &self.architecture, &self.variant].into_iter().filter(|part| !part.is_empty()).collect();
        parts.join("/")
    }
}

/// An image that names no operating system counts as one for Linux.
fn is_linux(os: &str) -> bool {
    os.is_empty() || os.eq_ignore_ascii_case("linux")
}

/// Either a manifest of one image or an index of several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Document {
    /// 2.
    pub schema_version: u32,
    /// What it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub media_type: Option<String>,
    /// The configuration, of a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<Descriptor>,
    /// Layers, of a manifest, lowest first.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub layers: Vec<Descriptor>,
    /// Manifests, of an index.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Descriptor>,
    /// What it describes, when that is no image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
    /// The manifest it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Descriptor>,
    /// Whatever its makers wrote.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// A manifest: a configuration and layers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The configuration.
    pub config: Descriptor,
    /// Lowest first.
    pub layers: Vec<Descriptor>,
}

impl Document {
    /// Reads one. `what` is for the message.
    pub fn parse(bytes: &[u8], what: &str) -> Result<Self> {
        let document: Self = parse(bytes, what)?;
        match document.schema_version {
            2 => Ok(document),
            other => Err(Error::content(format!("{what} has schema version {other}, only 2 is supported"))),
        }
    }

    /// As the manifest of one image.
    pub fn manifest(self, what: &str) -> Result<Manifest> {
        let Some(config) = self.config else {
            return Err(Error::content(format!("{what} is no image manifest: it has no configuration")));
        };
        if self.layers.is_empty() || self.layers.len() > MAX_LAYERS {
            return Err(Error::content(format!("{what} has {} layers: 1 to {MAX_LAYERS} are supported", self.layers.len())));
        }
        Ok(Manifest { config, layers: self.layers })
    }

    /// Bytes of a manifest of these parts.
    pub fn write(config: Descriptor, layers: Vec<Descriptor>) -> Result<Vec<u8>> {
        write(&Self { config: Some(config), layers, ..Self::new(MANIFEST_TYPE) })
    }

    /// One that names nothing yet.
    pub fn new(media_type: &str) -> Self {
        Self {
            schema_version: 2,
            media_type: Some(media_type.to_owned()),
            config: None,
            layers: Vec::new(),
            manifests: Vec::new(),
            artifact_type: None,
            subject: None,
            annotations: BTreeMap::new(),
        }
    }

    /// Everything it names that it consists of.
    pub fn descriptors(&self) -> impl Iterator<Item = &Descriptor> {
        self.config.iter().chain(&self.layers).chain(&self.manifests)
    }
}

/// What an attestation of a build is marked with (BuildKit, "Image attestation storage").
const ATTESTATION_ANNOTATION: &str = "vnd.docker.reference.type";
/// Platform of what is no image.
const UNKNOWN: &str = "unknown";

impl Descriptor {
    /// Whether it is about an image rather than one: where it comes from, what is in it.
    pub fn is_attestation(&self) -> bool {
        let nowhere = self.platform.as_ref().is_some_and(|p| p.architecture == UNKNOWN || p.os == UNKNOWN);
        nowhere || self.annotations.contains_key(ATTESTATION_ANNOTATION)
    }

    /// Whether it says that it is for this machine.
    pub fn matches_platform(&self) -> bool {
        self.platform.as_ref().is_some_and(|platform| platform.rank(&image::Platform::current()).is_some())
    }
}

/// The entry of an index for this machine: the best platform that it runs, else the only one that names none. An image may have several
/// names there, and attestations beside it.
pub fn choose<'a>(manifests: &'a [Descriptor], what: &str) -> Result<&'a Descriptor> {
    let mut seen = BTreeSet::new();
    let images: Vec<&Descriptor> = manifests.iter().filter(|d| !d.is_attestation() && seen.insert(&d.digest)).collect();
    let machine = image::Platform::current();
    let ranked = manifests.iter().filter(|d| !d.is_attestation()).filter_map(|d| Some((d.platform.as_ref()?.rank(&machine)?, d)));
    if let Some((_, found)) = ranked.min_by_key(|(rank, _)| *rank) {
        return Ok(found);
    }
    let anywhere: Vec<&Descriptor> = images.iter().copied().filter(|d| d.platform.is_none()).collect();
    match (&anywhere[..], &images[..]) {
        ([only], _) => return Ok(only),
        (_, []) => return Err(Error::content(format!("{what} holds no image"))),
        ([], _) => {}
        (several, _) => {
            return Err(Error::content(format!("{what} holds {} images: give an archive of one", several.len())));
        }
    }
    let mut there: Vec<String> = images.iter().filter_map(|d| d.platform.as_ref()).map(Platform::name).collect();
    there.dedup();
    Err(Error::content(format!("{what} has no image for linux on {}, only for {}", architecture(), there.join(", "))))
}

/// This machine's architecture as images name it (Go's GOARCH).
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// An image's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Configuration {
    /// `amd64`.
    #[serde(default)]
    pub architecture: String,
    /// `linux`.
    #[serde(default)]
    pub os: String,
    /// How to run it.
    #[serde(default, deserialize_with = "nullable")]
    pub config: Execution,
    /// What it consists of.
    pub rootfs: RootFs,
}

/// Layers by the digests of their uncompressed archives.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RootFs {
    /// `layers`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Lowest first.
    #[serde(default, deserialize_with = "nullable")]
    pub diff_ids: Vec<Digest>,
}

type Set = BTreeMap<String, serde_json::Value>;

/// How to run an image.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Execution {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    user: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Set::is_empty")]
    exposed_ports: Set,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    env: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    entrypoint: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    cmd: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Set::is_empty")]
    volumes: Set,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    working_dir: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    stop_signal: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    healthcheck: Option<Healthcheck>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    shell: Vec<String>,
}

/// Where programs are looked for in an image that does not say (Debian's default for root).
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

impl Configuration {
    /// Reads one and checks it against the number of layers.
    pub fn parse(bytes: &[u8], layers: usize) -> Result<Self> {
        let config: Self = parse(bytes, "the image's configuration")?;
        if config.rootfs.diff_ids.len() != layers {
            let named = config.rootfs.diff_ids.len();
            return Err(Error::content(format!("the image's configuration names {named} layers, its manifest {layers}")));
        }
        Ok(config)
    }

    /// Refuses an image for other machines. `what` is for the message.
    pub fn check_platform(&self, what: &str) -> Result<()> {
        let (os, machine, here) = (self.os.as_str(), self.architecture.as_str(), architecture());
        if is_linux(os) && (machine.is_empty() || image::Platform::current().can_run(&image::Platform::new(machine, ""))) {
            return Ok(());
        }
        let os = if os.is_empty() { "linux" } else { os };
        Err(Error::content(format!("{what} is for {os} on {machine}, and this server is linux on {here}")))
    }

    /// Of a root file system with one layer: a system that runs its own init, or a program.
    pub fn for_rootfs(kind: ContainerKind, command: &[String], diff_id: Digest) -> Self {
        let labels = match kind {
            ContainerKind::System => BTreeMap::from([(KIND_LABEL.to_owned(), SYSTEM.to_owned())]),
            ContainerKind::App => BTreeMap::new(),
        };
        Self {
            architecture: architecture().to_owned(),
            os: "linux".to_owned(),
            config: Execution { env: vec![DEFAULT_PATH.to_owned()], cmd: command.to_vec(), labels, ..Execution::default() },
            rootfs: RootFs { kind: "layers".to_owned(), diff_ids: vec![diff_id] },
        }
    }

    /// As the cluster knows it.
    pub fn summary(&self) -> ImageConfig {
        let e = &self.config;
        let kind = match e.labels.get(KIND_LABEL).map(String::as_str) {
            Some(SYSTEM) => ContainerKind::System,
            _ => ContainerKind::App,
        };
        ImageConfig {
            kind,
            entrypoint: e.entrypoint.clone(),
            command: e.cmd.clone(),
            env: e.env.clone(),
            user: e.user.clone(),
            workdir: e.working_dir.clone(),
            exposed: e.exposed_ports.keys().cloned().collect(),
            volumes: e.volumes.keys().cloned().collect(),
            stop_signal: e.stop_signal.clone(),
            health: match &e.healthcheck {
                Some(check) => check.to_health_check(&e.shell),
                None => e.labels.get(CHECK_LABEL).and_then(|text| health_check::parse_label(text)),
            },
            labels: e.labels.clone(),
            architecture: self.architecture.clone(),
        }
    }
}

/// Reads JSON. `what` is for the message.
pub fn parse<T: DeserializeOwned>(bytes: &[u8], what: &str) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|e| Error::content(format!("{what} is malformed: {e}")))
}

/// Writes JSON, always the same for the same value.
pub fn write<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|e| Error::content(format!("cannot write as JSON: {e}")))
}

/// `null` for what is empty, as Go writes it.
pub fn nullable<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choose_ignores_duplicate_names_and_attestations() {
        let one = |content: &[u8]| Descriptor::new(MANIFEST_TYPE, Digest::compute(content), 1);
        let on = |content: &[u8], os: &str, architecture: &str| Descriptor {
            platform: Some(Platform { architecture: architecture.to_owned(), os: os.to_owned(), ..Platform::default() }),
            ..one(content)
        };
        let named =
            |name: &str| Descriptor { annotations: BTreeMap::from([("ref.name".to_owned(), name.to_owned())]), ..one(b"a") };
        let about = Descriptor {
            annotations: BTreeMap::from([(ATTESTATION_ANNOTATION.to_owned(), "attestation-manifest".to_owned())]),
            ..one(b"x")
        };
        let here = architecture();
        for (index, found) in [
            (vec![named("1.2"), named("latest")], Ok(b"a")),
            (vec![about.clone(), one(b"a")], Ok(b"a")),
            (vec![on(b"x", "unknown", "unknown"), on(b"a", "linux", here)], Ok(b"a")),
            (vec![on(b"x", "unknown", "unknown"), one(b"a")], Ok(b"a")),
            (vec![on(b"b", "linux", "s390x"), one(b"a")], Ok(b"a")),
            (vec![on(b"b", "linux", "s390x"), on(b"a", "linux", here)], Ok(b"a")),
            (vec![one(b"a"), one(b"b")], Err("it holds 2 images: give an archive of one")),
            (vec![about], Err("it holds no image")),
            (vec![], Err("it holds no image")),
            (vec![on(b"b", "linux", "s390x"), on(b"x", "unknown", "unknown")], Err("only for s390x")),
        ] {
            let chosen = choose(&index, "it").map(|found| found.digest.clone());
            match found {
                Ok(content) => assert_eq!(chosen.unwrap(), Digest::compute(content)),
                Err(says) => assert!(chosen.unwrap_err().to_string().ends_with(says), "{says}"),
            }
        }
    }

    #[test]
    fn the_best_variant_that_this_machine_runs_is_chosen_in_any_order() {
        let (newer, baseline, alias, narrow) = match architecture() {
            "amd64" => ("linux/amd64/v3", "linux/amd64/v1", "Linux/x86_64/", "linux/386/"),
            _ => ("linux/arm64/v9", "linux/arm64/v8", "Linux/aarch64/", "linux/arm/v7"),
        };
        let entry = |name: &&str| {
            let [os, architecture, variant]: [String; 3] =
                name.split('/').map(str::to_owned).collect::<Vec<_>>().try_into().unwrap();
            let platform = Some(Platform { architecture, os, variant, ..Platform::default() });
            Descriptor { platform, ..Descriptor::new(MANIFEST_TYPE, Digest::compute(name.as_bytes()), 1) }
        };
        let chosen =
            |names: &[&str]| choose(&names.iter().map(entry).collect::<Vec<_>>(), "it").map(|found| found.digest.clone());
        let windows = format!("windows/{}/", architecture());
        for (names, expected) in [
            (&[newer, narrow, baseline][..], baseline),
            (&[baseline, narrow, newer], baseline),
            (&[&windows, narrow, alias], alias),
            (&[newer, narrow], narrow),
        ] {
            assert_eq!(chosen(names).unwrap(), Digest::compute(expected.as_bytes()), "{names:?}");
        }
        let refusal = chosen(&[newer, &windows]).unwrap_err().to_string();
        assert!(refusal.ends_with(&format!("only for {}, windows/{}", &newer[6..], architecture())), "{refusal}");
    }

    #[test]
    fn errors_escape_control_characters_from_an_index() {
        let mut other = Descriptor::new(MANIFEST_TYPE, Digest::compute(b"x"), 1);
        other.platform =
            Some(Platform { architecture: "a\rm64\u{1b}[2J".to_owned(), os: "linux".to_owned(), ..Platform::default() });
        let says = choose(&[other], "the index").unwrap_err().to_string();
        assert!(says.contains(r"a\rm64\u{1b}[2J"), "{says}");
    }
}
