//! Docker's legacy flags that refer to another container: `--link` and `--volumes-from`.

use crate::output::message;
use api::{
    Result, path,
    spec::ContainerSpec,
    view::{ContainerDetail, ContainerView},
};
use dockermap::container::links;
use wire::client::Client;

/// Applies `--link db:mysql` by adding a hosts entry that resolves `mysql` to the address of `db`. A link without an alias needs
/// no entry, because DNS already resolves the container's own name.
pub async fn link(client: &Client, text: &str, spec: &mut ContainerSpec) -> Result<()> {
    let (target, name) = text.split_once(':').unwrap_or((text, text));
    let view: ContainerView = client.get(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await?;
    if name == target {
        return Ok(());
    }
    links::add_host(spec, &view, name)
}

/// Applies `--volumes-from db:ro` by mounting the other container's volumes at the same paths.
pub async fn volumes_from(client: &Client, text: &str, spec: &mut ContainerSpec) -> Result<()> {
    let (target, read_only) = links::parse_volumes_from(text);
    let detail: ContainerDetail = client.get(&format!("{}/{}/detail", path::CONTAINERS, path::segment(target))).await?;
    if detail.image_config.is_none() && detail.view.job.is_none() {
        message::note(&format!(
            "the image of {target} has lost its name, so the paths that it declares with VOLUME are not included"
        ));
    }
    links::share_volumes(spec, detail, read_only);
    Ok(())
}
