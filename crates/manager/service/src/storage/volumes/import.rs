//! Creates a volume from a client's files.

use super::{REQUEST_TIMEOUT, Volumes, records::create_order, stage_created};
use crate::infrastructure::agents;
use admit::{Actor, volume as admission};
use api::{Error, Result, path, view::ChangeSummary, volume::request::NewVolume};
use cluster::clock;
use tokio::io::AsyncRead;

impl Volumes {
    /// Creates a volume that must not exist yet, with the files of a tar archive. An incomplete archive creates nothing.
    pub async fn import(
        &self,
        actor: &Actor,
        asked: &NewVolume,
        content: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<ChangeSummary> {
        let state = self.state_with_reports().await;
        if let Some((user, _)) = plan::storage::volume::mounting(&state, &asked.name).next() {
            return Err(Error::conflict(format!("volume {} exists already, and {} mounts it", asked.name, user.name())));
        }
        let volume = admission::new_declared(&state, asked, clock::now())?;
        let server = volume.holder.clone().ok_or_else(|| Error::usage("name the server that gets the files"))?;
        self.check_quota(actor, &volume).await?;
        let order = serde_json::to_string(&create_order(&volume)).map_err(|error| Error::failed(error.to_string()))?;
        let url = format!("{}:import?order={}", path::VOLUMES, path::segment(&order));
        let agent = self.agents.of(&state, &server)?.with_timeout(REQUEST_TIMEOUT);
        let (cluster, actor) = (self.cluster.clone(), actor.clone());
        let work = async move {
            agent.put_stream(&url, content).await.map_err(|error| agents::with_server_name(&server, error))?;
            cluster.transact(&actor, false, |txn| stage_created(txn, &volume)).await
        };
        self.run_detached(work).await
    }
}
