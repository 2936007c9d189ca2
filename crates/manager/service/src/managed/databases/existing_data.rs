//! Checks a new instance against the volumes that an earlier instance of the same name has left.

use api::{ClusterState, Error, Name, Result, primitives::name::database_volume, resource::Db, view::SummaryLine};

/// Fails if the data of an earlier instance is only on other servers, so that the new one does not start empty by mistake. Returns
/// the lines for the summary, which warn if several servers have such data.
pub fn check_existing_data(state: &ClusterState, name: &Name, db: &Db) -> Result<Vec<SummaryLine>> {
    let volume = database_volume(name);
    let unused = admit::volume::views(state).into_iter().filter(|one| one.name == volume && one.used_by.is_empty());
    check_homes(name, db, &unused.filter_map(|one| one.server).collect::<Vec<_>>())
}

fn check_homes(name: &Name, Db { server, engine, .. }: &Db, homes: &[Name]) -> Result<Vec<SummaryLine>> {
    let volume = database_volume(name);
    if homes.is_empty() {
        return Ok(Vec::new());
    }
    if !homes.contains(server) {
        let homes = homes.iter().map(Name::as_str).collect::<Vec<_>>().join(",");
        let error = Error::conflict(format!("the data of an earlier {name} is on {homes}: use that server, or another name"));
        return Err(error.hint(format!("to delete the data: roost volume delete {volume}")));
    }
    let warnings = homes.iter().filter(|home| *home != server).map(|other| {
        format!(
            "{other} has a volume {volume} too. If the last primary ran there, the data on {server} is older: \
             delete {name}, and add it on {other}"
        )
    });
    let taken_over = format!("{name} takes over the {} data in volume {volume}, if there is any", engine.as_str());
    Ok([taken_over.into()].into_iter().chain(warnings.map(SummaryLine::warning)).collect())
}
