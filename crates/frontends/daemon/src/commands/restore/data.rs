//! Installs restored volumes, container files and images where the agent expects them when it starts.

use crate::{config, processes::agent};
use api::{
    ClusterState, Error, Name, Result,
    backup::{
        Subject,
        contents::{self, Contents},
    },
};
use backup::{Scratch, error_context};
use control::recover::{ServerContents, volume_name};
use driver::{
    Archives as _,
    volume::{VOLUMES_DIR, VolumeLocation},
};
use std::fs::File;

pub fn volumes(scratch: &Scratch, server: &Name, parts: &ServerContents, state: &ClusterState) -> Result<()> {
    for saved in &parts[server].volumes {
        let name = volume_name(parts, server, saved);
        Subject::Volume(name.clone()).check()?;
        let (item, record) = (contents::volume(saved), state.volumes.get(&name));
        // Skip shared and replicated volumes. If this server holds a replicated volume's live data, the restored data would
        // overwrite the newer copies on other servers.
        if record.is_some_and(|volume| volume.capabilities().shared || !volume.copies.is_empty()) {
            base::stdio::note(&format!("note: volume {name} is left out, because it may have newer data elsewhere"));
            continue;
        }
        let storage = record.map(|volume| volume.storage.clone()).unwrap_or_default();
        install(scratch, &item, &VolumeLocation { volumes: config::state_path("agent").join(VOLUMES_DIR), name, storage })?;
    }
    Ok(())
}

fn install(scratch: &Scratch, item: &str, site: &VolumeLocation) -> Result<()> {
    let driver = storage::local().into_iter().find(|driver| driver.driver() == site.storage.driver && site.live() != site.path());
    if let Some(driver) = &driver {
        driver
            .create(site)
            .and_then(|()| driver.create_tree(&site.live()))
            .map_err(error_context(format!("create volume {}", site.name)))?;
    }
    scratch.install(item, &site.live(), driver.is_some())
}

pub fn containers(scratch: &Scratch, contents: &Contents) -> Result<()> {
    let runtimes = agent::runtimes()?;
    let saved = contents.workloads.iter().filter(|workload| workload.spec.is_some());
    for (workload, member) in saved.flat_map(|workload| workload.template.containers.iter().map(move |member| (workload, member)))
    {
        let runtime = runtimes.iter().find(|runtime| runtime.info().kind == member.kind);
        let runtime =
            runtime.ok_or_else(|| Error::failed(format!("{} is a system container: install lxc first", workload.name)))?;
        for (label, path) in runtime.own_files(workload.id, &member.name) {
            scratch.install(&contents::own_files(&workload.name, &member.name, label), &path, false)?;
        }
    }
    Ok(())
}

pub fn images(scratch: &Scratch, contents: &Contents) -> Result<()> {
    if contents.images.is_empty() {
        return Ok(());
    }
    let options = image::Options::new(config::state_path("images"), vec!["/proc/self/exe".into(), "unpack".into()]);
    let store = image::ContentStore::open(options).map_err(error_context("open the image store"))?;
    for digest in &contents.images {
        let mut archive =
            File::open(scratch.item_path(&contents::image(digest))?).map_err(error_context(format!("read image {digest}")))?;
        store.import(&mut archive, digest, &|_| {}).map_err(error_context(format!("restore image {digest}")))?;
    }
    Ok(())
}
