//! Checks a new instance or replica against the volumes that an earlier one of the same name has left.

use crate::storage::database_volumes::Leftovers;
use api::{ClusterState, Error, Name, Result, primitives::name::database_volume, resource::Db, view::SummaryLine};
use cluster::CachedState;

/// Fails if a new instance would start empty or with an older copy, or if its replica would replace newer data. Returns the lines
/// for the summary. `before` is the spec of an instance that exists.
pub fn check_existing_data(cached: &CachedState, name: &Name, before: Option<&Db>, db: &Db) -> Result<Vec<SummaryLine>> {
    let mut lines = if before.is_none() { check_new(name, db, &Leftovers::find(cached, name))? } else { Vec::new() };
    lines.extend(super::kept_users::describe(&cached.state, name, db));
    let added = db.replica.as_ref().filter(|_| before.is_none_or(|before| before.replica != db.replica));
    lines.extend(added.and_then(|replica| replica_warning(&cached.state, name, db, replica)));
    Ok(lines)
}

fn replica_warning(state: &ClusterState, name: &Name, db: &Db, replica: &Name) -> Option<SummaryLine> {
    let volume = database_volume(name);
    let fate = match db.failover.is_automatic() {
        true => "moves that data to the trash once it is synchronous",
        false => "keeps that data in the volume under a name that contains \"before\"",
    };
    admit::volume::views_named(state, &volume).iter().any(|view| view.server.as_ref() == Some(replica)).then(|| {
        SummaryLine::warning(format!(
            "{replica} has earlier data in volume {volume}. The replica starts with a fresh copy, and {fate}"
        ))
    })
}

fn check_new(name: &Name, db: &Db, left: &Leftovers) -> Result<Vec<SummaryLine>> {
    let (volume, server) = (database_volume(name), &db.server);
    if left.servers.is_empty() {
        return Ok(Vec::new());
    }
    if !left.servers.contains(server) {
        return Err(data_elsewhere(name, left));
    }
    if let Some(newest) = left.ranked.first().filter(|newest| *newest != server) {
        let error = format!("the newest data of an earlier {name} is on {newest}, and {server} has an older copy: use {newest}");
        return Err(if left.lost.contains(newest) {
            let hint = format!("to give up its data and start from the copy, remove the server: roost server delete {newest}");
            Error::conflict(error).detail(format!("{newest} does not answer")).hint(hint)
        } else {
            let hint = format!("to start from the copy, delete the newest data: roost volume delete {volume} --server {newest}");
            Error::conflict(error).hint(hint)
        });
    }
    // Without a record of the last primary, any server may have the newest data.
    let may_be_newer = |other: &&Name| *other != server && left.servers.contains(*other) && left.ranked.is_empty();
    if let Some(replica) = db.replica.as_ref().filter(may_be_newer) {
        let error = format!("{replica} may have newer data of an earlier {name} than {server}, and a replica would replace it");
        let hint = format!("add {name} without a replica, check its data, and then run: roost db replica {name} {replica}");
        return Err(Error::conflict(error).hint(hint));
    }
    let warnings = left.servers.iter().filter(may_be_newer).map(|other| {
        format!(
            "{other} has a volume {volume} too. If the last primary ran there, the data on {server} is older: \
             delete {name} and its volume on {server}, and add it on {other}"
        )
    });
    let taken_over = format!("{name} takes over the {} data in volume {volume}, if there is any", db.engine.as_str());
    Ok([taken_over.into()].into_iter().chain(warnings.map(SummaryLine::warning)).collect())
}

/// Returns the error for a new instance on a server that has none of the data.
fn data_elsewhere(name: &Name, left: &Leftovers) -> Error {
    let volume = database_volume(name);
    let all = left.servers.iter().map(Name::as_str).collect::<Vec<_>>().join(",");
    let home = left.newest().map_or(all.as_str(), Name::as_str);
    let error = Error::conflict(format!("the data of an earlier {name} is on {home}: use that server, or another name"));
    let Some(first) = left.newest().or(left.servers.first()) else { return error };
    if !left.lost.contains(first) {
        return error.hint(format!("to start empty, delete the data on {all}: roost volume delete {volume} --server {first}"));
    }
    error
        .detail(format!("{first} does not answer"))
        .hint(format!("to give up its data, remove the server: roost server delete {first}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn names(text: &str) -> impl Iterator<Item = Name> {
        text.split_whitespace().map(|one| one.parse::<Name>().unwrap())
    }

    /// Returns the number of warnings or the error, if `s1`, `s2` and `s3` have a volume.
    fn check(ranked: &str, lost: &str, server: &str, replica: Option<&str>) -> std::result::Result<usize, String> {
        let left =
            Leftovers { servers: names("s1 s2 s3").collect(), ranked: names(ranked).collect(), lost: names(lost).collect() };
        let spec = json!({"engine": "mysql", "server": server, "replica": replica, "image": {"name": "a"}, "replication": {}});
        let (name, db) = ("db".parse::<Name>().unwrap(), api::json::from_value::<Db>(spec).unwrap());
        check_new(&name, &db, &left).map(|lines| lines.len() - 1).map_err(|error| error.message)
    }

    #[test]
    fn only_the_newest_data_is_accepted_even_if_its_server_is_lost() {
        assert_eq!(check("s2 s3", "", "s2", Some("s1")), Ok(0));
        assert!(check("s2 s3", "", "s3", None).unwrap_err().ends_with("use s2"));
        assert!(check("s2 s3", "", "s4", None).unwrap_err().contains("is on s2:"));
        assert!(check("s2 s3", "s2", "s3", None).unwrap_err().ends_with("use s2"));
        assert!(check("s2 s3", "", "s1", None).unwrap_err().ends_with("use s2"));
    }

    #[test]
    fn without_a_record_no_data_is_replaced() {
        assert_eq!(check("", "", "s1", Some("s4")), Ok(2));
        assert!(check("", "", "s1", Some("s2")).unwrap_err().contains("a replica would replace it"));
        assert!(check("", "", "s4", None).unwrap_err().contains("is on s1,s2,s3:"));
    }
}
