//! Generates cloud-init user data that joins a new cloud machine at its first boot, with the same steps as `roost server add`.

use api::{
    Error, Result,
    cluster::install::{
        INSTALLER, Installer,
        cloud_init::{FirstBoot, HEADER},
    },
};
use wire::{client::Client, join_token::JoinToken};

/// Returns the cloud-config document that joins a machine with this token.
pub async fn user_data(client: &Client, token: &str) -> Result<String> {
    let cluster: Installer = client.get(INSTALLER).await?;
    let parsed: JoinToken = token.parse()?;
    let boot = FirstBoot { token, secret: &parsed.secret, authority: &cluster.authority, manager: cluster.manager };
    let text = serde_saphyr::to_string(&boot.cloud_config());
    text.map(|text| format!("{HEADER}{text}")).map_err(|error| Error::failed(format!("cannot write user data: {error}")))
}
