//! Docker's legacy flags that refer to another container: `--link` and `--volumes-from`.

use crate::output::message;
use api::{
    Error, Result, path,
    spec::{ContainerSpec, CopiedVolume, HostEntry},
    view::{ContainerDetail, ContainerView},
    volume::anonymous,
};
use std::{net::IpAddr, sync::Arc};
use wire::client::Client;

/// Applies `--link db:mysql` by adding a hosts entry that resolves `mysql` to the address of `db`. A link without an alias needs
/// no entry, because DNS already resolves the container's own name.
pub async fn link(client: &Client, text: &str, spec: &mut ContainerSpec) -> Result<()> {
    let (target, name) = text.split_once(':').unwrap_or((text, text));
    let view: ContainerView = client.get(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await?;
    if name == target {
        return Ok(());
    }
    let Some(address) = view.address else {
        return Err(Error::conflict(format!("container {target} has no address yet, so nothing can be linked to it")));
    };
    // A fixed entry is enough, because a container keeps its address for as long as it exists.
    let entry = HostEntry { name: name.to_owned(), address: Some(IpAddr::V4(address)) };
    Arc::make_mut(&mut spec.template).naming.hosts.push(entry);
    Ok(())
}

/// Applies `--volumes-from db:ro` by mounting the other container's volumes at the same paths.
pub async fn volumes_from(client: &Client, text: &str, spec: &mut ContainerSpec) -> Result<()> {
    let (target, read_only) = match text.rsplit_once(':') {
        Some((target, "ro")) => (target, true),
        Some((target, "rw" | "z" | "Z")) => (target, false),
        _ => (text, false),
    };
    let detail: ContainerDetail = client.get(&format!("{}/{}/detail", path::CONTAINERS, path::segment(target))).await?;
    let Some(theirs) = detail.template.containers.first() else { return Ok(()) };
    if detail.image_config.is_none() && detail.view.job.is_none() {
        message::note(&format!(
            "the image of {target} has lost its name, so the paths that it declares with VOLUME are not included"
        ));
    }
    let declared = detail.image_config.map(|config| config.volumes).unwrap_or_default();
    // The volumes are on the other container's server, so default to that server.
    spec.server = spec.server.take().or(detail.view.server);
    if let Some(main) = Arc::make_mut(&mut spec.template).containers.first_mut() {
        let new = theirs.mounts.iter().filter(|mount| !main.mounts.iter().any(|own| own.target == mount.target));
        let mut new: Vec<_> = new.cloned().collect();
        new.iter_mut().for_each(|mount| mount.read_only |= read_only);
        let absolute = |path: &str| format!("/{}", base::rooted_dir::relative(path).display());
        let paths = anonymous::paths(theirs, &declared).into_iter().filter(|path| !anonymous::is_covered(main, path));
        let copies = paths.map(|path| CopiedVolume { from: detail.view.name.clone(), path: absolute(path), read_only });
        let copies: Vec<_> = theirs.copied_volumes.iter().cloned().chain(copies).collect();
        main.mounts.extend(new);
        main.copied_volumes.extend(copies);
    }
    Ok(())
}
