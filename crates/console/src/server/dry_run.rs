//! Decides which requests a preview may send. A route that does not know `dry_run` ignores it and makes the change.

use serde_json::Value;

/// The routes under `/v1/` whose handlers read `dry_run` from the query.
const IN_QUERY: &[&str] = &[
    "POST/jobs/*/start|stop|restart|pause|resume",
    "POST/containers/*/start|stop|restart|freeze|unfreeze|limits",
    "POST/servers/*/drain|undrain|cordon|uncordon",
    "POST/containers|volumes/*/snapshots/*/restore",
    "POST/volumes|images:prune",
    "POST/volumes/*/snapshots",
    "POST/backups/*/run|prove|restore",
    "POST/dbs/*/promote",
    "POST/stacks/*/undo",
    "PUT|DELETE/autoscalers|backups|dbs|lbs|stacks|users|webservers/*",
    "PUT|DELETE/users/*/roles/*",
    "DELETE/apps|containers|images|jobs|operations|volumes/*",
    "DELETE/volumes/*/snapshots/*",
];

/// The routes that read it from the body, each with the JSON pointer of the field.
const IN_BODY: &[(&str, &str)] = &[
    ("POST/jobs/*/scale|upgrade|runs", "/dry_run"),
    ("POST/apps/*/install", "/dry_run"),
    ("POST/launch", "/workload/job/dry_run"),
    ("POST/launch", "/workload/upgrade/request/dry_run"),
];

/// Whether a request is known to change nothing when `dry_run=true` is added to its query.
pub fn is_honoured(method: &str, path: &str, body: &Value) -> bool {
    let route = path.split('?').next().and_then(|route| route.strip_prefix("/v1/"));
    // The parameter would become part of a fragment, which the router drops.
    let Some(route) = route.filter(|_| !path.contains('#')) else { return false };
    let route = format!("{method}/{route}");
    IN_QUERY.iter().any(|pattern| matches(pattern, &route))
        || IN_BODY.iter().any(|(pattern, field)| matches(pattern, &route) && body.pointer(field) == Some(&Value::Bool(true)))
}

fn matches(pattern: &str, route: &str) -> bool {
    pattern.split('/').count() == route.split('/').count()
        && pattern.split('/').zip(route.split('/')).all(|(part, word)| part == "*" || part.split('|').any(|one| one == word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_request_that_would_make_the_change_is_refused() {
        assert!(is_honoured("DELETE", "/v1/containers/web%2F1?force=true", &Value::Null));
        assert!(!is_honoured("DELETE", "/v1/containers/web#", &Value::Null));
        assert!(!is_honoured("POST", "/v1/jobs/web/scale", &json!({"count": 2})));
        assert!(!is_honoured("POST", "/v1/launch", &json!({"dry_run": true})));
        assert!(!is_honoured("POST", "/v1/tokens", &json!({"dry_run": true})));
    }

    #[test]
    fn every_action_has_a_dry_run_or_a_description() {
        let described =
            ["POST /v1/join", "POST /v1/dbs/x/grant", "POST /v1/dbs/x/passwords", "POST /v1/stacks/x/confirm", "GET /v1/apps/x"];
        let body = json!({"dry_run": true, "workload": {"job": {"dry_run": true}}});
        for action in crate::screens::actions() {
            let (method, path) = action.route.split_once(' ').unwrap();
            assert_ne!(is_honoured(method, path, &body), described.contains(&action.route), "{}", action.id);
        }
    }
}
