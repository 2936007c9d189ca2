//! Restores the images that the cluster no longer has, under the name `restored/<container or job>:<digits>`.

use super::source::{fetch, snapshot_of};
use crate::storage::backups::session::Session;
use api::{
    Result,
    backup::{Point, contents, session::Order},
    image::ImageRecord,
    project::ProjectId,
    spec::PodTemplate,
};
use plan::backup::contents as backup_contents;

pub async fn restore(session: &mut Session, point: &Point, user: &str, template: &PodTemplate) -> Result<()> {
    for digest in backup_contents::digests(template).collect::<Vec<_>>() {
        let state = session.job.cluster_state();
        let is_named = crate::state::records::has_digest(&state, user, &digest);
        let is_alive = |server| admit::container::check_server_alive(&state, server).is_ok();
        if is_named && state.reports.values().any(|report| report.images.contains(&digest) && is_alive(&report.server)) {
            continue;
        }
        fetch(session, snapshot_of(point, &point.lead)?, vec![contents::image(&digest)]).await?;
        let (project, local) = ProjectId::split(user);
        let name = format!("{}restored/{local}:{:.12}", project.prefix(), digest.trim_start_matches("sha256:"));
        let image = ImageRecord { name, ..session.order(Order::Import(digest)).await? };
        session.job.transact(|txn| txn.put(&image)).await?;
    }
    Ok(())
}
