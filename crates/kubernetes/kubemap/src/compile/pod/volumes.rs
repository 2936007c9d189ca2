//! Compiles volumes to scratch directories, bundle mounts, host directories and Roost's volumes.

use api::Bytes;
use api::spec::{
    BundleItem, BundleMount, BundleSource, ContainerTemplate, Mount, ScratchDirectory, Variable, service_account::TokenFile,
};
use kubeobject::{Failure, Kind};
use serde_json::Value;

use super::context::Pod;
use super::downward::{self, Downward};
use crate::compile::read::{absolute, flag, given, items, millis, number, text};

/// The length of the longest path on Linux.
const PATH_MAX: usize = 4096;

/// Returns the name and settings of a volume that lasts as long as its pod.
pub(super) fn scratch(volume: &Value) -> Option<(String, ScratchDirectory)> {
    let source = volume.get("emptyDir").or(volume.get("ephemeral"))?;
    let memory = given(&source["medium"]).is_some();
    let size = millis(&source["sizeLimit"]).filter(|size| memory && *size > 0).map(|size| Bytes(size.div_ceil(1000)));
    Some((text(&volume["name"]).to_owned(), ScratchDirectory { memory, size }))
}

/// Adds an entry of `volumeMounts` to a container that has its variables.
pub(super) fn mount(pod: &mut Pod<'_>, entry: &Value, at: &str, container: &mut ContainerTemplate) -> Result<(), Failure> {
    let (spec, name) = (pod.spec, &entry["name"]);
    let subpath = given(&entry["subPath"]).or_else(|| expand(text(&entry["subPathExpr"]), &container.variables));
    let subpath = subpath.ok_or_else(|| pod.refuse(at, "subPathExpr may use only variables whose values are in the manifest"))?;
    let subpath = Some(absolute(&subpath).split_off(1)).filter(|path| !path.is_empty());
    let (target, read_only) = (absolute(text(&entry["mountPath"])), flag(&entry["readOnly"]));
    let mount = Mount { target, read_only, subpath, no_copy: true, ..Mount::default() };
    if let Some(claim) = items(&pod.input.document["spec"]["volumeClaimTemplates"]).find(|one| one["metadata"]["name"] == *name) {
        let size = millis(&claim["spec"]["resources"]["requests"]["storage"]);
        let source: String = pod.object(name)?.into();
        container.volume_sizes.extend(size.map(|size| (source.clone(), Bytes(size.div_ceil(1000)))));
        container.slot_mounts.push(Mount { source, ..mount });
        return Ok(());
    }
    let volume = items(&spec["volumes"]).find(|volume| volume["name"] == *name);
    let volume = volume.ok_or_else(|| pod.refuse(at, format!("the pod has no volume {name}")))?;
    pod.count_copy(volume.to_string().len() + mount.subpath.as_ref().map_or(0, String::len))?;
    if let Some((source, _)) = scratch(volume) {
        container.scratch_mounts.push(Mount { source, ..mount });
    } else if let Some(claim) = volume.get("persistentVolumeClaim") {
        pod.compiled.needs.push((Kind::PersistentVolumeClaim, text(&claim["claimName"]).to_owned()));
        let source = pod.object(&claim["claimName"])?.into();
        container.mounts.push(Mount { source, read_only: read_only || flag(&claim["readOnly"]), ..mount });
    } else if let Some(host) = volume.get("hostPath") {
        let source = absolute(&format!("{}/{}", text(&host["path"]), mount.subpath.as_deref().unwrap_or_default()));
        let create = matches!(text(&host["type"]), "" | "DirectoryOrCreate") || mount.subpath.is_some();
        container.mounts.push(Mount { source, create, subpath: None, ..mount });
    } else {
        container.bundle_mounts.push(BundleMount { target: mount.target, subpath: mount.subpath, ..files(pod, volume, at)? });
    }
    Ok(())
}

/// Replaces each `$(NAME)` in a path, or returns `None` if a value is not known before the container starts.
fn expand(expression: &str, variables: &[Variable]) -> Option<String> {
    let mut parts = expression.split("$(");
    let mut path = parts.next()?.to_owned();
    for part in parts {
        let (wanted, rest) = part.split_once(')')?;
        let last = variables.iter().rfind(|variable| match variable {
            Variable::Text { name, .. } | Variable::Key { name, .. } | Variable::Fact { name, .. } => name == wanted,
            Variable::Bundle { .. } | Variable::Vservices => false,
        });
        let Variable::Text { value, .. } = last? else { return None };
        if value.is_empty() || value.contains('$') || path.len() > PATH_MAX {
            return None;
        }
        path.extend([value.as_str(), rest]);
    }
    Some(path)
}

/// Returns the files of a volume, without a target.
fn files(pod: &mut Pod<'_>, volume: &Value, at: &str) -> Result<BundleMount, Failure> {
    let settings = ["configMap", "secret", "downwardAPI", "projected"].into_iter().find_map(|kind| volume.get(kind));
    let settings = settings.ok_or_else(|| pod.refuse(at, format!("the type of volume {} is not supported", volume["name"])))?;
    let mut sources = Vec::new();
    for source in std::iter::once(volume).chain(items(&settings["sources"])) {
        if let Some((bundle, from)) = pod.bundle(&source["configMap"], &source["secret"])? {
            let chosen = items(&from["items"]).map(|item| BundleItem {
                key: text(&item["key"]).to_owned(),
                path: text(&item["path"]).to_owned(),
                mode: number(&item["mode"]),
            });
            sources.push(BundleSource::Keys { bundle, items: chosen.collect(), optional: flag(&from["optional"]) });
        }
        for item in items(&source["downwardAPI"]["items"]) {
            let (path, mode) = (text(&item["path"]).to_owned(), number(&item["mode"]));
            sources.extend(downward::resolve(pod, item, &Value::Null, at)?.map(|value| match value {
                Downward::Text(text) => BundleSource::Text { path, text, mode },
                Downward::Fact(fact) => BundleSource::Fact { path, fact, mode },
            }));
        }
    }
    let (mode, group) = (number(&settings["defaultMode"]), number(&pod.spec["securityContext"]["fsGroup"]));
    let tokens = items(&settings["sources"]).filter_map(|source| source.get("serviceAccountToken")).map(|token| TokenFile {
        path: text(&token["path"]).to_owned(),
        audience: text(&token["audience"]).to_owned(),
        seconds: token["expirationSeconds"].as_u64().unwrap_or_default(),
    });
    Ok(BundleMount { sources, tokens: tokens.collect(), mode, group, ..BundleMount::default() })
}
