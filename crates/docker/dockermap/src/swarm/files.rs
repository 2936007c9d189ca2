//! Secrets and configs, and the files by which a service receives them.

use super::{
    FileSpec, Origin, container, invalid_choice, keys, labels,
    spec::{ContainerSpec, FileReference, FileTarget, Labels},
};
use api::{
    Error, Name, Result,
    collections::Order as _,
    object::{MetadataPatch, ObjectKind, ObjectMeta},
    resource::{Kind, Record, Spec},
    spec::{ContainerTemplate, ProjectedFile, Source},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

/// The annotation with the name of the templating driver that a client asked for.
const TEMPLATING_ANNOTATION: &str = "docker/templating";

pub fn labels_of(metadata: &ObjectMeta) -> Labels {
    labels::read(metadata, &Labels::new())
}

pub fn to_json(record: &Record, metadata: &ObjectMeta) -> Value {
    let (id, name) = keys(metadata);
    let mut spec = json!({ "Name": name, "Labels": labels_of(metadata) });
    if let Spec::Config(config) = &record.spec {
        spec["Data"] = STANDARD.encode(config.text.as_bytes()).into();
    }
    if let Some(driver) = metadata.annotations.get(TEMPLATING_ANNOTATION) {
        spec["Templating"] = json!({ "Name": driver });
    }
    super::with_header(json!({ "Spec": spec }), &id, metadata, record.changed)
}

impl FileSpec {
    /// Returns the body that stores the data in Roost.
    pub fn to_resource(&self, kind: Kind) -> Result<Value> {
        let data = STANDARD.decode(&self.data).map_err(|_| Error::usage("Data must be in Base64"))?;
        if !self.templating.name.is_empty() {
            container::refuse_template("the data", &String::from_utf8_lossy(&data))?;
        }
        if kind == Kind::Secret {
            return Ok(json!({ "value": self.data }));
        }
        let text =
            String::from_utf8(data).map_err(|_| Error::usage("a config must be UTF-8 text: store other data in a secret"))?;
        Ok(json!({ "text": text }))
    }

    pub fn to_metadata(&self, before: Option<&ObjectMeta>) -> MetadataPatch {
        let mut patch = labels::patch(before, &self.name, &self.labels, &Labels::new());
        patch.annotations.insert(TEMPLATING_ANNOTATION.to_owned(), super::given(&self.templating.name));
        patch
    }
}

/// Returns the directory to which the name of a file is relative.
fn directory(kind: Kind) -> &'static str {
    if kind == Kind::Secret { "/run/secrets/" } else { "/" }
}

pub(super) fn describe_references(main: &ContainerTemplate, known: &[ObjectMeta], spec: &mut ContainerSpec) {
    for own in &main.files {
        let Some((kind, name)) = own.from.resource() else { continue };
        let found = known.iter().find(|one| one.kind == ObjectKind::Other(kind) && one.name == name.as_str());
        let (id, name) = found.map_or_else(|| (String::new(), name.to_string()), keys);
        let target = own.path.strip_prefix(directory(kind)).filter(|rest| !rest.contains('/')).unwrap_or(&own.path);
        let file = FileTarget { name: target.to_owned(), uid: own.uid.to_string(), gid: own.gid.to_string(), mode: own.mode };
        if kind == Kind::Secret {
            spec.secrets.push(FileReference { file, secret_id: id, secret_name: name, ..FileReference::default() });
        } else {
            spec.configs.push(FileReference { file, config_id: id, config_name: name, ..FileReference::default() });
        }
    }
}

/// Replaces the container's secrets and configs. Those of Docker's client are sorted, because it shuffles them.
pub(super) fn project(main: &mut ContainerTemplate, spec: &ContainerSpec, origin: Origin) -> Result<()> {
    let secrets = spec.secrets.iter().map(|one| (Kind::Secret, &one.secret_id, &one.secret_name, &one.file));
    let configs = spec.configs.iter().map(|one| (Kind::Config, &one.config_id, &one.config_name, &one.file));
    let number = |text: &str| format!("0{text}").parse().map_err(|_| invalid_choice("UID or GID", text, "a number"));
    main.files.retain(|file| file.from.resource().is_none());
    for (kind, id, name, file) in configs.chain(secrets) {
        let name = match origin {
            Origin::Api(references) => {
                let found = references.files.iter().find(|one| one.kind == ObjectKind::Other(kind) && keys(one).0 == *id);
                let found = found.ok_or_else(|| Error::not_found(format!("{} not found: {name}", kind.as_str())))?;
                Name::parse(kind.as_str(), &found.name)?
            }
            Origin::Flags => Name::parse(kind.as_str(), name)?,
        };
        main.files.push(ProjectedFile {
            path: if file.name.starts_with('/') { file.name.clone() } else { [directory(kind), &file.name].concat() },
            from: if kind == Kind::Secret { Source::Secret(name) } else { Source::Config(name) },
            mode: file.mode,
            uid: number(&file.uid)?,
            gid: number(&file.gid)?,
        });
    }
    if origin.is_api() {
        main.files.order_by_key(|file| file.path.clone());
    }
    Ok(())
}
