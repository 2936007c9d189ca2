//! OCI and Docker manifests, indexes and image configurations, limited to the fields that Roost uses. Parsing is lenient (`null`
//! for an empty list is common), and output is strict.

use crate::{
    error::{Error, Result},
    format::{
        digest::Digest,
        health_check::{self, Healthcheck},
    },
};
use model::{
    image::{self, ImageConfig},
    spec::ContainerKind,
};
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum size of a manifest or index, in bytes. Registries use the same limit.
pub const MAX_MANIFEST: u64 = 4 << 20;
/// The maximum size of an image configuration, in bytes.
pub const MAX_CONFIG: u64 = 8 << 20;
/// The maximum number of layers. overlayfs supports 500 lower directories (`OVL_MAX_STACK` in fs/overlayfs/params.h).
pub const MAX_LAYERS: usize = 500;

/// The image label that selects the container kind. `system` means a system container, and anything else an application
/// container.
pub const KIND_LABEL: &str = "roost.kind";
const SYSTEM: &str = "system";
/// The image label in which a build recipe (Roost's alternative to a Dockerfile) stores a TCP, HTTP or gRPC health check.
const CHECK_LABEL: &str = "roost.check";

/// The media type of an OCI image manifest, which is the type that this crate writes.
pub const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
/// The media type of an OCI image configuration.
pub const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
/// The media types of image configurations: OCI's and Docker's.
pub const CONFIG_TYPES: [&str; 2] = [CONFIG_TYPE, "application/vnd.docker.container.image.v1+json"];
/// The media type of an OCI image index.
pub const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";

/// An OCI descriptor: a reference to a blob or manifest by digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The media type of the referenced content.
    #[serde(default)]
    pub media_type: String,
    /// The digest of the referenced content.
    pub digest: Digest,
    /// The size of the referenced content, in bytes.
    pub size: u64,
    /// The platform of the referenced manifest, in an index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
    /// Arbitrary metadata from the image's author.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl Descriptor {
    /// Creates a descriptor without a platform or annotations.
    pub fn new(media_type: &str, digest: Digest, size: u64) -> Self {
        Self { media_type: media_type.to_owned(), digest, size, platform: None, annotations: BTreeMap::new() }
    }
}

/// The CPU architecture and operating system that an image is built for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// The CPU architecture, such as `amd64` or `arm64`.
    #[serde(default)]
    pub architecture: String,
    /// The operating system, such as `linux`.
    #[serde(default)]
    pub os: String,
    /// The CPU variant, such as `v7` or `v3`. Empty for the architecture's baseline.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub variant: String,
    /// Features that the operating system must have. A platform that lists any never matches a Linux server.
    #[serde(default, rename = "os.features", deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub os_features: Vec<String>,
}

impl Platform {
    /// Ranks how well this platform suits a Linux machine. 0 is best, and `None` means that the machine cannot run it.
    fn rank(&self, machine: &image::Platform) -> Option<u32> {
        machine
            .rank(&image::Platform::new(&self.architecture, &self.variant))
            .filter(|_| is_linux(&self.os) && self.os_features.is_empty())
    }

    /// Formats the platform for messages, omitting `linux`: `arm/v7`, `windows/amd64`.
    fn name(&self) -> String {
        let os = if is_linux(&self.os) { "" } else { &self.os };
        let parts: Vec<&str> = [os, &self.architecture, &self.variant].into_iter().filter(|part| !part.is_empty()).collect();
        parts.join("/")
    }
}

/// Whether an image's `os` field means Linux. An empty field counts as Linux.
fn is_linux(os: &str) -> bool {
    os.is_empty() || os.eq_ignore_ascii_case("linux")
}

/// Either a manifest of one image or an index of several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Document {
    /// The schema version. Only 2 is supported.
    pub schema_version: u32,
    /// The media type that the document declares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub media_type: Option<String>,
    /// The image configuration. Set only in a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<Descriptor>,
    /// The layers, lowest first. Set only in a manifest.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub layers: Vec<Descriptor>,
    /// The manifests of an index. Empty in a manifest.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Descriptor>,
    /// The type of the artifact, if the document does not describe an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
    /// The manifest that this document refers to, for example as its signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Descriptor>,
    /// Arbitrary metadata from the document's author.
    #[serde(default, deserialize_with = "nullable", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// A manifest: a configuration and layers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The descriptor of the image configuration.
    pub config: Descriptor,
    /// The descriptors of the layers, lowest first.
    pub layers: Vec<Descriptor>,
}

impl Document {
    /// Parses a manifest or index. `what` names it in errors.
    pub fn parse(bytes: &[u8], what: &str) -> Result<Self> {
        let document: Self = parse(bytes, what)?;
        match document.schema_version {
            2 => Ok(document),
            other => Err(Error::content(format!("{what} has schema version {other}, only 2 is supported"))),
        }
    }

    /// Converts the document to an image manifest. Fails without a configuration, or with an unsupported number of layers.
    pub fn manifest(self, what: &str) -> Result<Manifest> {
        let Some(config) = self.config else {
            return Err(Error::content(format!("{what} is not an image manifest: it has no configuration")));
        };
        if self.layers.is_empty() || self.layers.len() > MAX_LAYERS {
            return Err(Error::content(format!("{what} has {} layers: 1 to {MAX_LAYERS} are supported", self.layers.len())));
        }
        Ok(Manifest { config, layers: self.layers })
    }

    /// Serialises an OCI manifest with this configuration and these layers.
    pub fn write(config: Descriptor, layers: Vec<Descriptor>) -> Result<Vec<u8>> {
        write(&Self { config: Some(config), layers, ..Self::new(MANIFEST_TYPE) })
    }

    /// Creates an empty document with this media type.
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

    /// Returns the descriptors of the configuration, layers and child manifests. The `subject` is not included.
    pub fn descriptors(&self) -> impl Iterator<Item = &Descriptor> {
        self.config.iter().chain(&self.layers).chain(&self.manifests)
    }
}

/// The annotation that marks a build attestation (BuildKit, "Image attestation storage").
const ATTESTATION_ANNOTATION: &str = "vnd.docker.reference.type";
/// The architecture and operating system of index entries that are not images.
const UNKNOWN: &str = "unknown";

impl Descriptor {
    /// Whether the entry is an attestation, such as provenance or an SBOM, rather than an image.
    pub fn is_attestation(&self) -> bool {
        let nowhere = self.platform.as_ref().is_some_and(|p| p.architecture == UNKNOWN || p.os == UNKNOWN);
        nowhere || self.annotations.contains_key(ATTESTATION_ANNOTATION)
    }

    /// Whether the entry declares a platform that this server can run.
    pub fn matches_platform(&self) -> bool {
        self.platform.as_ref().is_some_and(|platform| platform.rank(&image::Platform::current()).is_some())
    }
}

/// Chooses the index entry for this server: the one with the best runnable platform, or else the only one without a platform.
/// Attestations and duplicate entries for the same digest are ignored.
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

#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Configuration {
    /// The CPU architecture, such as `amd64`.
    #[serde(default)]
    pub architecture: String,
    /// The operating system, such as `linux`.
    #[serde(default)]
    pub os: String,
    /// The settings for running the image.
    #[serde(default, deserialize_with = "nullable")]
    pub config: Execution,
    /// The image's layers.
    pub rootfs: RootFs,
}

/// An image's layers, identified by the digests of their uncompressed archives.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RootFs {
    /// The root file system type, always `layers`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The digests of the uncompressed layers, lowest first.
    #[serde(default, deserialize_with = "nullable")]
    pub diff_ids: Vec<Digest>,
}

type Set = BTreeMap<String, serde_json::Value>;

/// The settings for running an image: the `config` object of its configuration.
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

/// The `PATH` of an image that is created from a root file system. It is Debian's default for root.
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

impl Configuration {
    /// Parses a configuration and checks that it lists the manifest's number of layers.
    pub fn parse(bytes: &[u8], layers: usize) -> Result<Self> {
        let config: Self = parse(bytes, "the image's configuration")?;
        if config.rootfs.diff_ids.len() != layers {
            let named = config.rootfs.diff_ids.len();
            return Err(Error::content(format!("the image's configuration names {named} layers, its manifest {layers}")));
        }
        Ok(config)
    }

    /// Rejects an image that this server's platform cannot run. `what` names it in the error.
    pub fn check_platform(&self, what: &str) -> Result<()> {
        let (os, machine, here) = (self.os.as_str(), self.architecture.as_str(), architecture());
        if is_linux(os) && (machine.is_empty() || image::Platform::current().can_run(&image::Platform::new(machine, ""))) {
            return Ok(());
        }
        let os = if os.is_empty() { "linux" } else { os };
        Err(Error::content(format!("{what} is for {os} on {machine}, and this server is linux on {here}")))
    }

    /// Creates the configuration of a single-layer image from a root file system.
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

    /// Converts the configuration to the API's `ImageConfig`.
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

/// Parses JSON. `what` names the document in errors.
pub fn parse<T: DeserializeOwned>(bytes: &[u8], what: &str) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|e| Error::content(format!("{what} is malformed: {e}")))
}

/// Serialises a value as JSON. The output is deterministic.
pub fn write<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|e| Error::content(format!("cannot write as JSON: {e}")))
}

/// Deserialises `null` as the default value, because Go writes empty lists and maps as `null`.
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
