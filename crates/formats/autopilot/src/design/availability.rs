//! What `--ha` adds, so that the application survives the loss of any one server, and what it leaves to the owner.
//!
//! Nothing here refuses a deployment. A cluster may lack a server just when a fix has to go out, so each step does what the live
//! servers allow, and a later run adds the rest.

use super::{draft::Draft, rollout::is_uploads, scaling::local_paths, volumes};
use crate::{Facts, cluster::FOUND};
use api::{
    backup::Location,
    object::ObjectKind,
    resource::{Kind, db::Failover},
    spec::Strategy,
    stack::StackObject,
    volume::Driver,
};
use serde_json::json;

/// The number of servers for each volume and for the web server.
const COPIES: u8 = 2;
/// The number of servers that a majority of managers needs to survive a loss.
const SERVERS_MIN: usize = 3;

fn is_asked(facts: &Facts) -> bool {
    facts.choices.ha == Some(true)
}

/// Puts the volumes of a new application into a pool if all of them hold uploads, so that it can have several instances.
pub fn share_uploads(draft: &mut Draft, facts: &Facts) {
    let Some(pool) = facts.cluster.redundancy.pool.as_ref().filter(|_| is_asked(facts)) else { return };
    let mounted: Vec<String> = draft.main.definition.template.volumes().map(str::to_owned).collect();
    // Files that exist already cannot move into a pool, and a database file must not be shared.
    let has_data = !facts.cluster.instances.is_empty() || mounted.iter().any(|name| volumes::exists(facts, name));
    if has_data
        || draft.has_database_file
        || draft.single_instance.is_some()
        || !local_paths(draft).iter().all(|path| is_uploads(path))
    {
        return;
    }
    let is_plain = |volume: &&mut StackObject| volume.spec == json!({}) && !volume.annotations.contains_key(FOUND);
    let mut lines = Vec::new();
    for volume in draft.all_mut(ObjectKind::Volume).filter(is_plain).filter(|volume| mounted.contains(&volume.name)) {
        volume.spec = json!({"storage": {"driver": Driver::Gluster, "source": pool}});
        lines.push(("ha", format!("volume {} is in pool {pool}, so all instances share it", volume.name)));
    }
    draft.reasons.extend(lines);
}

/// Gives each database a synchronous replica that takes over by itself. Returns the explanations.
fn replicate_databases(draft: &mut Draft, facts: &Facts) -> Vec<String> {
    let mut lines = Vec::new();
    for db in draft.all_mut(Kind::Db) {
        if db.spec["replica"].is_null() {
            let other = facts.cluster.redundancy.servers.iter().find(|server| db.spec["server"] != server.as_str());
            let Some(other) = other else { continue };
            db.spec["replica"] = json!(other);
        }
        if db.spec["failover"].is_null() {
            db.spec["failover"] = json!(Failover::Auto);
        }
        lines.push(format!("{} has a replica on another server, which takes over with every committed row", db.name));
    }
    lines
}

/// Gives each local volume a copy on another server. Returns the explanations.
fn copy_volumes(draft: &mut Draft, facts: &Facts) -> Vec<String> {
    // Only a volume that has a server can be copied.
    volumes::choose_servers(draft, facts);
    let mut lines = Vec::new();
    for volume in draft.all_mut(ObjectKind::Volume).filter(|volume| volume.spec["storage"]["source"].is_null()) {
        let (name, spec) = (&volume.name, &mut volume.spec);
        if spec["server"].is_null() && !volumes::exists(facts, name) {
            lines.push(format!("volume {name} gets its copy in the next run, because it has no server yet"));
            continue;
        }
        if spec["settings"]["copies"].is_null() && (spec["settings"].is_null() || spec["settings"].is_object()) {
            spec["settings"]["copies"] = json!(COPIES);
        }
        lines.push(format!("volume {name} has a copy on another server; a fail-over loses the writes since the last copy"));
    }
    lines
}

/// Spreads the instances, the databases, the volumes and the web server over servers.
pub fn spread(draft: &mut Draft, facts: &Facts) {
    if !is_asked(facts) || facts.cluster.redundancy.servers.len() < COPIES.into() {
        return;
    }
    let mut lines = replicate_databases(draft, facts);
    lines.extend(copy_volumes(draft, facts));
    draft.all_mut(ObjectKind::Site).for_each(|site| site.spec["min_servers"] = json!(COPIES));
    lines.extend(draft.all(ObjectKind::Site).next().map(|_| format!("the web server runs on at least {COPIES} servers")));
    // The default strategy can put all instances on the largest server.
    if draft.main.definition.placement == Default::default() {
        draft.main.definition.placement.strategy = Strategy::Spread;
    }
    let main = &draft.main.name;
    let rule = draft.all(Kind::Autoscaler).find(|rule| rule.name == main.as_str());
    let count = rule.and_then(|rule| rule.spec["min"].as_u64()).or(draft.main.definition.count.map(u64::from));
    lines.push(match count.unwrap_or(1) {
        0 | 1 => format!("{main} may have only one instance, so a lost server interrupts it until it has started on another"),
        _ => format!("the instances of {main} are spread over the servers"),
    });
    draft.reasons.extend(lines.into_iter().map(|line| ("ha", line)));
}

/// Names what only the owner can supply.
pub fn name_missing(draft: &mut Draft, facts: &Facts) {
    if !is_asked(facts) {
        return;
    }
    let (cluster, name, mut lines) = (&facts.cluster.redundancy, &facts.name, Vec::new());
    if cluster.servers.len() < SERVERS_MIN {
        lines.push(format!("{SERVERS_MIN} servers that are up; then run this again: roost autopilot --name {name} --ha"));
    }
    if !cluster.has_spare_manager {
        lines.push("three managers, because nothing fails over without one: roost server promote <server> <server>".to_owned());
    }
    if draft.all(ObjectKind::Site).next().is_some() && cluster.webserver.as_ref().is_none_or(|(_, floats)| !floats) {
        let webserver = cluster.webserver.as_ref().map_or("<name>", |(name, _)| name.as_str());
        lines.push(format!(
            "an address that moves, or a DNS record for each server: roost webserver set {webserver} vip <address>"
        ));
    }
    let is_outside = |backup: &StackObject| {
        matches!(backup.spec["to"].as_str().map(Location::parse), Some(Ok(Location::Sftp { .. } | Location::S3)))
    };
    if draft.all(Kind::Backup).next().is_none() || !draft.all(Kind::Backup).all(is_outside) {
        lines.push("a backup outside the cluster: give --backup-to an SFTP or S3 repository".to_owned());
    }
    draft.reasons.extend(lines.into_iter().map(|line| ("missing", line)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Redundancy,
        design::{
            Design, design,
            tests::{exposing, facts_after, spec},
        },
    };
    use serde_json::Value;

    const SHOP: &str = "--ha --url a.test --database postgresql";

    fn servers(count: u8) -> Redundancy {
        Redundancy { servers: (1..=count).map(|number| format!("s{number}").parse().unwrap()).collect(), ..Redundancy::default() }
    }

    fn run(before: &[StackObject], redundancy: Redundancy, flags: &str) -> Design {
        let mut facts = facts_after(before, exposing(&["80/tcp"]), flags);
        facts.cluster.redundancy = redundancy;
        design(&facts).unwrap()
    }

    fn missing(design: &Design) -> Vec<&str> {
        design.explanation.lines().filter_map(|line| line.strip_prefix("missing")).map(str::trim).collect()
    }

    #[test]
    fn every_part_gets_a_second_server() {
        let design = run(&[], servers(3), &format!("{SHOP} --valkey"));
        let db = spec(&design, Kind::Db, "shop-db");
        assert_eq!([&db["server"], &db["replica"], &db["failover"]], ["s1", "s2", "auto"]);
        assert_eq!(spec(&design, Kind::Autoscaler, "shop")["min"], 2);
        assert_eq!(spec(&design, ObjectKind::Job, "shop")["placement"]["strategy"], "spread");
        assert_eq!(spec(&design, ObjectKind::Site, "a.test")["min_servers"], 2);
        assert_eq!(spec(&design, ObjectKind::Volume, "shop-valkey.data"), json!({"server": "s1", "settings": {"copies": 2}}));
    }

    #[test]
    fn only_what_the_owner_has_not_supplied_is_named() {
        let bare = run(&[], servers(3), SHOP);
        let starts = ["three managers", "an address that moves", "a backup outside"];
        assert!(missing(&bare).len() == 3 && missing(&bare).iter().zip(starts).all(|(line, start)| line.starts_with(start)));
        let ready = Redundancy { has_spare_manager: true, webserver: Some(("nginx1".to_owned(), true)), ..servers(3) };
        assert!(missing(&run(&[], ready, &format!("{SHOP} --backup-to sftp:a@nas:/shop"))).is_empty());
        assert!(missing(&run(&[], servers(3), "--url a.test")).is_empty());
    }

    #[test]
    fn a_later_run_adds_what_one_server_could_not_and_keeps_what_exists() {
        let alone = run(&[], servers(1), SHOP);
        assert!(spec(&alone, Kind::Db, "shop-db")["replica"].is_null() && missing(&alone)[0].starts_with("3 servers"));
        let mut objects = run(&alone.objects, servers(3), "").objects;
        let db = objects.iter_mut().find(|object| object.kind == Kind::Db.into()).unwrap();
        assert_eq!(db.spec["replica"], "s2");
        (db.spec["server"], db.spec["replica"], db.spec["failover"]) = (json!("s2"), json!("s3"), json!("strict"));
        for (count, flags) in [(3, ""), (1, ""), (3, "--ha=no")] {
            let db = spec(&run(&objects, servers(count), flags), Kind::Db, "shop-db");
            assert_eq!([&db["server"], &db["replica"], &db["failover"]], ["s2", "s3", "strict"]);
        }
    }

    #[test]
    fn only_new_uploads_go_into_a_pool() {
        let with_pool = || Redundancy { pool: Some("tank".parse().unwrap()), ..servers(3) };
        let shared = run(&[], with_pool(), "--ha -v /uploads");
        assert_eq!(
            spec(&shared, ObjectKind::Volume, "shop.uploads"),
            json!({"storage": {"driver": "gluster", "source": "tank"}})
        );
        assert_eq!(spec(&shared, Kind::Autoscaler, "shop")["min"], 2);
        let earlier = run(&[], with_pool(), "-v /uploads");
        for design in [run(&earlier.objects, with_pool(), "--ha"), run(&[], with_pool(), "--ha -v /uploads -v /data")] {
            let volume = spec(&design, ObjectKind::Volume, "shop.uploads");
            assert_eq!((&volume["storage"], &volume["settings"]["copies"]), (&Value::Null, &json!(2)));
            assert!(design.explanation.contains("may have only one instance"));
        }
    }
}
