//! `roost image tag`, `share`, `unshare` and `delete`: add, share and remove image names.

use crate::{
    client::change::{Route, apply_change},
    parser::flags::DryRunArgs,
    resource::batch::Batch,
};
use api::{Result, path};
use clap::Args;
use serde_json::json;
use wire::client::Client;

/// Give an image another name, like docker tag
///
/// If the name already refers to another image, it is moved to this one. Running containers are not affected.
///
/// Example: roost image tag web:2 127.0.0.1:5000/team/web:latest
#[derive(Args)]
pub struct TagArgs {
    /// Name of the image
    pub image: String,
    /// The additional name
    pub to: String,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs `roost image tag`.
pub async fn tag(client: &Client, args: TagArgs) -> Result<u8> {
    let path = format!("{}/{}/tag", path::IMAGES, path::segment(&args.image));
    apply_change(client, Route::post(&path), &json!({ "to": args.to }), args.change.dry_run).await
}

#[derive(Args)]
pub struct ShareArgs {
    /// Name of the image
    pub image: String,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs `roost image share` or `roost image unshare`.
pub async fn share(client: &Client, args: ShareArgs, shared: bool) -> Result<u8> {
    let path = format!("{}/{}/share", path::IMAGES, path::segment(&args.image));
    apply_change(client, Route::post(&path), &json!({ "shared": shared }), args.change.dry_run).await
}

/// Delete an image
///
/// Example: roost image delete web
#[derive(Args)]
pub struct DeleteArgs {
    /// Names of the images
    #[arg(required = true)]
    pub names: Vec<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs `roost image delete`.
pub async fn delete(client: &Client, args: DeleteArgs) -> Result<u8> {
    let mut all = Batch::default();
    for name in &args.names {
        let path = format!("{}/{}", path::IMAGES, path::segment(name));
        all.record_code(apply_change(client, Route::delete(&path), &(), args.change.dry_run).await)?;
    }
    Ok(all.exit_code())
}
