//! Makes servers managers or witnesses through the API, for `roost join` and `roost sandbox up`.

use api::{
    Error, Kind, Name, Result,
    cluster::managers::{MemberRole, status::ClusterStatus},
    path,
    view::ChangeSummary,
};
use std::time::Duration;
use wire::client::Client;

/// How long a request is repeated while no manager answers, as when the store is converted.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the leader may take to add the members.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(180);
/// How long one request for the status may take.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between two requests.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Requests the role for all the servers, and then waits until they have it. Returns the cluster's warnings.
pub async fn promote(client: &Client, servers: &[Name], role: MemberRole) -> Result<Vec<String>> {
    for server in servers {
        request(client, server, role).await?;
    }
    let (client, started) = (client.clone().with_timeout(STATUS_TIMEOUT), base::env::instant());
    loop {
        let obstacle = match client.get::<ClusterStatus>(path::CLUSTER_STATUS).await {
            Ok(status) if servers.iter().all(|server| status.has_reached(server, Some(role))) => return Ok(status.warnings),
            Ok(ClusterStatus { leader: Some(_), failure: Some(why), .. }) => return Err(Error::failed(why)),
            Ok(status) => status.pending,
            Err(error) if error.kind == Kind::Unreachable => Some(error.message),
            Err(error) => return Err(error),
        };
        if started.elapsed() > PROMOTION_TIMEOUT {
            let mut error = Error::failed(format!("the promotion did not finish within {} s", PROMOTION_TIMEOUT.as_secs()));
            error.details.extend(obstacle);
            return Err(error.hint("roost cluster status"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn request(client: &Client, server: &Name, role: MemberRole) -> Result<ChangeSummary> {
    let path = format!("{}/{server}/promote?witness={}", path::SERVERS, role == MemberRole::Witness);
    let started = base::env::instant();
    loop {
        match client.post(&path, &()).await {
            Err(error) if error.kind == Kind::Unreachable && started.elapsed() < RETRY_TIMEOUT => {}
            answer => return answer,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
