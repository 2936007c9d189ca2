//! Puts fetched data where the agent finds it when it starts.

use crate::{agent, config};
use api::{
    Error, Name, Result, Snapshot,
    backup::{
        Subject,
        contents::{self, Contents},
    },
};
use backup::{Scratch, cannot};
use control::recover::{Parts, volume_name};
use driver::Archives as _;
use std::fs::File;

pub fn volumes(scratch: &Scratch, server: &Name, parts: &Parts, _snapshot: &Snapshot) -> Result<()> {
    for saved in &parts[server].volumes {
        let name = volume_name(parts, server, saved);
        Subject::Volume(name.clone()).check()?;
        scratch.install(&contents::volume(saved), &config::state("agent/volumes").join(name), false)?;
    }
    Ok(())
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
    let options = image::Options::new(config::state("images"), vec!["/proc/self/exe".into(), "unpack".into()]);
    let store = image::ContentStore::open(options).map_err(cannot("open the image store"))?;
    for digest in &contents.images {
        let mut archive = File::open(scratch.at(&contents::image(digest))?).map_err(cannot(format!("read image {digest}")))?;
        store.import(&mut archive, digest, &|_| {}).map_err(cannot(format!("restore image {digest}")))?;
    }
    Ok(())
}
