//! Reads the manager's incidents for `roost why` and `roost top`.

use api::{
    error::printable,
    incident::{Incident, IncidentReport, PATH},
};
use std::time::Duration;
use wire::client::Client;

/// How long a command waits for the incidents.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the incidents that have effects, most serious first. They only add to a command's output, so a manager that cannot list
/// them, such as an older one, has none.
pub async fn with_effects(client: &Client) -> Vec<Incident> {
    let answer = tokio::time::timeout(TIMEOUT, client.get::<IncidentReport>(PATH)).await;
    let report = answer.ok().and_then(Result::ok).unwrap_or_default();
    report.incidents.into_iter().filter(Incident::has_effects).collect()
}

/// Describes the incidents that concern an object, an instance or a URL.
pub async fn lines_about(client: &Client, target: &str) -> Vec<String> {
    let (name, all) = (object_name(target), with_effects(client).await);
    all.iter().filter(|incident| incident.concerns(&name)).flat_map(Incident::lines).map(printable).collect()
}

/// Returns the host of a URL, or the name in a target such as `s1:web/2`.
fn object_name(target: &str) -> String {
    let target = wire::certificates::site::ascii_url(target);
    let rest = target.split_once("://").map_or(target.as_str(), |(_, rest)| rest);
    let first = rest.split(['/', '?', '#']).next().unwrap_or(rest);
    let name = first.split_once(':').map_or(first, |(before, after)| if before.contains('.') { before } else { after });
    name.to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_names_its_object() {
        for target in ["web", "web/2", "s1:web", "s1:web/2"] {
            assert_eq!(object_name(target), "web");
        }
        for target in ["shop.test", "Shop.test:8080/a:b", "https://shop.test/cart?next=http://other.test"] {
            assert_eq!(object_name(target), "shop.test");
        }
    }
}
