//! Devices that their makers describe in files on the server, as NVIDIA's and AMD's tools write them: nodes, libraries, variables and hooks that
//! belong together (Container Device Interface, <https://github.com/cncf-tags/container-device-interface>, `SPEC.md`).

use crate::{Error, Result, container::oci_spec};
use api::spec::Device;
use driver::runtime::{ContainerRun, MountRun, PodRun};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::{borrow::Cow, fs, io::Read as _, path::Path};

/// Where they are, the first that counts first.
const DIRECTORIES: [&str; 2] = ["/var/run/cdi", "/etc/cdi"];
/// Largest file that is read.
const FILE_MAX: u64 = 4 << 20;
/// What every kind of graphics card ends in: `nvidia.com/gpu`, `amd.com/gpu`.
const GPU_CLASS: &str = "gpu";
/// The name of all devices of a kind.
const ALL: &str = "all";

/// One file.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct CdiSpec {
    kind: String,
    #[serde(default)]
    devices: Vec<CdiDevice>,
    /// What comes with each of its devices.
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct CdiDevice {
    name: String,
    #[serde(default)]
    container_edits: Edits,
}

/// What a container gets.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Edits {
    env: Vec<String>,
    device_nodes: Vec<Node>,
    mounts: Vec<Mount>,
    hooks: Vec<Hook>,
    additional_gids: Vec<u32>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Node {
    path: String,
    host_path: Option<String>,
    permissions: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    host_path: String,
    container_path: String,
    #[serde(default)]
    options: Vec<String>,
}

/// A program of the server's that the runtime starts on the way: named, and otherwise written, as in a runtime's configuration.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Hook {
    hook_name: String,
    path: String,
    #[serde(default)]
    args: Vec<String>,
    #[serde(default)]
    env: Vec<String>,
    timeout: Option<i64>,
}

/// The pod with all that belongs to the devices it names, hooks excepted.
pub fn with_devices(pod: &PodRun) -> Result<Cow<'_, PodRun>> {
    if pod.containers.iter().all(|container| container.rights.described.is_empty()) {
        return Ok(Cow::Borrowed(pod));
    }
    let there = load_specs();
    let mut pod = pod.clone();
    for container in &mut pod.containers {
        let all = resolve_edits(&container.rights.described, &there)?;
        all.into_iter().for_each(|edits| apply_edits(container, edits));
    }
    Ok(Cow::Owned(pod))
}

/// The hooks of the devices that a container names, as its configuration has them; none for most.
pub fn hooks(names: &[String]) -> Result<Option<Value>> {
    if names.is_empty() {
        return Ok(None);
    }
    let mut all = Map::new();
    for hook in resolve_edits(names, &load_specs())?.into_iter().flat_map(|edits| edits.hooks) {
        let mut own = json!({ "path": hook.path, "args": hook.args, "env": hook.env });
        if let Some(timeout) = hook.timeout {
            own["timeout"] = json!(timeout);
        }
        if let Value::Array(known) = all.entry(hook.hook_name).or_insert_with(|| json!([])) {
            known.push(own);
        }
    }
    Ok(Some(Value::Object(all)))
}

/// What can be read of all files. One that cannot be describes nothing, which is said where it is missed.
fn load_specs() -> Vec<CdiSpec> {
    let files = DIRECTORIES.iter().flat_map(|directory| {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
        files.sort_unstable();
        files
    });
    let known = |path: &Path| path.extension().is_some_and(|kind| kind == "json" || kind == "yaml" || kind == "yml");
    files.filter(|path| known(path)).filter_map(|path| read(&path)).collect()
}

fn read(path: &Path) -> Option<CdiSpec> {
    let mut text = String::new();
    let read = fs::File::open(path).and_then(|file| file.take(FILE_MAX).read_to_string(&mut text));
    // What is JSON is YAML as well.
    let described =
        read.map_err(|error| error.to_string()).and_then(|_| serde_saphyr::from_str(&text).map_err(|e| e.to_string()));
    described.inspect_err(|error| tracing::warn!(path = %path.display(), error, "a description of devices is passed over")).ok()
}

/// What these names mean: `nvidia.com/gpu=0`, `nvidia.com/gpu=all`, or of any maker, `gpu=0`.
fn resolve_edits(names: &[String], specs: &[CdiSpec]) -> Result<Vec<Edits>> {
    let mut all = Vec::new();
    for name in names {
        let (kind, device) = name.split_once('=').unwrap_or((name, ALL));
        let is_kind = |own: &str| own == kind || (kind == GPU_CLASS && own.rsplit('/').next() == Some(GPU_CLASS));
        let of_kind: Vec<&CdiSpec> = specs.iter().filter(|description| is_kind(&description.kind)).collect();
        if of_kind.is_empty() {
            return Err(Error::text(format!(
                "this server has no description of {kind} in /etc/cdi: let its maker's tool write one, or name the devices with --device /dev/…"
            )));
        }
        let named = of_kind
            .iter()
            .find_map(|description| Some((*description, description.devices.iter().find(|own| own.name == device)?)));
        match named {
            Some((description, own)) => all.extend([description.container_edits.clone(), own.container_edits.clone()]),
            // Not every maker has a name for all of them.
            None if device == ALL => all.extend(of_kind.iter().flat_map(|description| {
                let own = description.devices.iter().map(|own| own.container_edits.clone());
                std::iter::once(description.container_edits.clone()).chain(own)
            })),
            None => {
                let names: Vec<&str> = of_kind.iter().flat_map(|d| &d.devices).map(|own| own.name.as_str()).collect();
                return Err(Error::text(format!("this server has no {kind} called {device}: there are {}", names.join(", "))));
            }
        }
    }
    Ok(all)
}

/// Several devices may bring the same files.
fn apply_edits(container: &mut ContainerRun, edits: Edits) {
    container.env = oci_spec::merge_env(&container.env, &edits.env);
    for node in edits.device_nodes {
        if !container.rights.devices.iter().any(|known| known.target == node.path) {
            let (source, access) = (node.host_path.unwrap_or_else(|| node.path.clone()), node.permissions);
            container.rights.devices.push(Device {
                source,
                target: node.path,
                access: access.unwrap_or_else(|| "rwm".to_owned()),
            });
        }
    }
    for mount in edits.mounts {
        if !container.mounts.iter().any(|known| known.target == mount.container_path) {
            let read_only = mount.options.iter().any(|option| option == "ro");
            container.mounts.push(MountRun {
                subpath: None,
                source: mount.host_path.into(),
                target: mount.container_path,
                read_only,
            });
        }
    }
    container.rights.groups.extend(edits.additional_gids.iter().map(u32::to_string));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_specs() -> Vec<CdiSpec> {
        let cards = "cdiVersion: '0.5.0'\nkind: nvidia.com/gpu\ncontainerEdits:\n  env: [A=1]\n  hooks:\n  - hookName: createContainer\n    path: /h\n\
            devices:\n- name: '0'\n  containerEdits:\n    deviceNodes:\n    - path: /dev/nvidia0\n- name: '1'\n  containerEdits: {}\n";
        let other = r#"{"cdiVersion": "0.6.0", "kind": "example.com/net", "devices": [{"name": "a", "containerEdits": {"additionalGids": [7]}}]}"#;
        [cards, other].map(|text| serde_saphyr::from_str(text).unwrap()).to_vec()
    }

    #[test]
    fn devices_are_found_by_kind_and_name() {
        let count = |name: &str| {
            resolve_edits(&[name.to_owned()], &sample_specs()).map(|all| all.len()).map_err(|error| error.to_string())
        };
        assert_eq!(
            [count("nvidia.com/gpu=0"), count("gpu=1"), count("gpu=all"), count("example.com/net=a")],
            [Ok(2), Ok(2), Ok(3), Ok(2)]
        );
        assert!(count("gpu=7").unwrap_err().contains("no gpu called 7: there are 0, 1"));
        assert!(count("amd.com/gpu=all").unwrap_err().contains("no description of amd.com/gpu"));
    }
}
