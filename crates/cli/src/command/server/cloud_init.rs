//! Generates cloud-init user data that joins a new cloud machine at its first boot, with the same steps as `roost server add`.

use super::software::{PACKAGES, STEPS_SCRIPT, UNIT};
use api::{
    Error, Result,
    cluster::install::{BINARY, INSTALLER, Installer, SECRET_HEADER},
};
use serde_json::json;
use wire::{client::Client, join_token::JoinToken};

/// The directory for the join files. It is in memory, so that these copies of the token never reach the disk.
const JOIN_DIR: &str = "/run/roost-join";
const FIRST_BOOT: &str = concat!(include_str!("prelude.sh"), include_str!("first_boot.sh"));

/// Returns the cloud-config document that joins a machine with this token.
pub async fn user_data(client: &Client, token: &str) -> Result<String> {
    let cluster: Installer = client.get(INSTALLER).await?;
    let header = format!("{SECRET_HEADER}: {}\n", token.parse::<JoinToken>()?.secret);
    let packages: String = PACKAGES.iter().map(|one| [&[one.name, one.file], one.services].concat().join(" ") + "\n").collect();
    let files = [
        ("token", token),
        ("header", &header),
        ("authority.pem", &cluster.authority),
        ("packages", &packages),
        ("unit", UNIT),
        ("steps", STEPS_SCRIPT),
        ("first-boot", FIRST_BOOT),
    ];
    let files =
        files.map(|(name, content)| json!({"path": format!("{JOIN_DIR}/{name}"), "permissions": "0600", "content": content}));
    let command = json!(["sh", format!("{JOIN_DIR}/first-boot"), JOIN_DIR, format!("https://{}{BINARY}", cluster.manager)]);
    let text = serde_saphyr::to_string(&json!({"write_files": files, "runcmd": [command]}));
    text.map(|text| format!("#cloud-config\n{text}")).map_err(|error| Error::failed(format!("cannot write user data: {error}")))
}
