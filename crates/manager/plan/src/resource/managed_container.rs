//! Builds the container of a managed program from its configuration directory.

use super::{Expansion, main_name};
use api::{
    Name,
    network::request_chain::{SERVICE_CONFIG_DIR, control_command},
    spec::{ContainerTemplate, ImageRef, OnChange, ProjectedFile, Restart, Source},
};
use programs::{ConfigDir, ConfigFile};

/// The id of the group `nogroup`, which worker processes run as.
const WORKER_GID: u32 = 65_534;

/// Returns the template of a container that mounts the files of `dir`. The container starts by running the control script with
/// `start`, and runs it with `apply` whenever a file changes.
///
/// The files' contents are added to `into.texts`, under keys that include `name`, the name of the container or of its resource.
pub fn template(dir: ConfigDir, name: &Name, image: &ImageRef, into: &mut Expansion) -> ContainerTemplate {
    let given = |ConfigFile { name: file, text, mode }| {
        let key = format!("folder/{name}/{file}");
        into.texts.push((key.clone(), text));
        ProjectedFile { path: format!("{SERVICE_CONFIG_DIR}/{file}"), from: Source::Rendered(key), mode, uid: 0, gid: WORKER_GID }
    };
    ContainerTemplate {
        entrypoint: Some(Vec::new()),
        command: Some(control_command(&["start"])),
        user: Some("0".to_owned()),
        files: dir.into_files().into_iter().map(given).collect(),
        folders: vec![SERVICE_CONFIG_DIR.to_owned()],
        on_change: OnChange::Exec(control_command(&["apply"])),
        restart: Restart::Always,
        ..ContainerTemplate::new(main_name(), image.clone())
    }
}
