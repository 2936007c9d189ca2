//! The steps for managed databases. They act on the databases of every entrance.

use super::{DATABASE_IMAGE, DATABASES, Draw, Kind, NEWER_DATABASE_IMAGE, kind};
use crate::user_histories::step::{Intent, Step};

pub const KINDS: &[Kind] = &[
    kind("db replica", 6, set_replica),
    kind("db add", 3, add),
    kind("db stop", 2, |draw| Some(Step::roost(format!("db stop {}", database(draw)?)))),
    kind("db start", 2, |draw| Some(Step::roost(format!("db start {}", database(draw)?)))),
    kind("db promote", 5, promote),
    kind("db delete", 2, |draw| Some(delete(&database(draw)?))),
    kind("db set", 1, |draw| Some(Step::roost(format!("db set {} fixed={}", database(draw)?, draw.number(1..=3))))),
    kind("db password", 1, |draw| Some(Step::roost(format!("db password {} app", database(draw)?)))),
    kind("db upgrade", 1, |draw| {
        Some(Step::roost(format!("db upgrade {} --image {NEWER_DATABASE_IMAGE} --no-backup", database(draw)?)))
    }),
    kind("db backup", 1, |draw| {
        let name = database(draw)?;
        let saves = Intent::Saves { point: draw.remember(format!("dump/{name}")), data: format!("db/{name}") };
        Some(Step::roost(format!("db backup {name} -f ./{name}.sql")).means([saves]))
    }),
    kind("db restore", 3, |draw| {
        let name = draw.recall("dump/").filter(|name| draw.listed.databases.contains_key(name))?;
        if !draw.world.processes.values().any(|running| *running == name) {
            return Some(Step::roost(format!("db start {name}")).preparing());
        }
        let restores =
            Intent::Restores { point: format!("dump/{name}"), data: format!("db/{name}"), directory: format!("{name}.db") };
        Some(Step::roost(format!("db restore {name} -f ./{name}.sql -y")).means([restores]))
    }),
];

fn database(draw: &Draw) -> Option<String> {
    draw.any(draw.listed.databases.keys())
}

pub fn delete(name: &str) -> Step {
    Step::roost(format!("db delete {name}")).means([Intent::Disowns(format!("db/{name}"))])
}

fn add(draw: &Draw) -> Option<Step> {
    let (name, server) = (draw.unused(DATABASES, draw.listed.databases.keys())?, draw.server());
    let replica = draw.maybe(30, &format!(" --replica {}", draw.server_other_than(&server)));
    let protects = (!replica.is_empty()).then(|| Intent::Protects(format!("replica/{name}")));
    Some(Step::roost(format!("db add mysql {server} app app -n {name} --image {DATABASE_IMAGE}{replica}")).means(protects))
}

fn set_replica(draw: &Draw) -> Option<Step> {
    let name = database(draw)?;
    let (server, intent) = match draw.chance(80) {
        true => (draw.server_other_than(&draw.listed.databases[&name]), Intent::Protects(format!("replica/{name}"))),
        false => ("none".to_owned(), Intent::Reduces(format!("replica/{name}"))),
    };
    Some(Step::roost(format!("db replica {name} {server}")).means([intent]))
}

fn promote(draw: &Draw) -> Option<Step> {
    let name = draw.any(draw.listed.protection.keys().filter_map(|name| name.strip_prefix("replica/")))?;
    // Only a primary that is stopped or lost can be replaced.
    if draw.world.processes.values().any(|running| *running == name) && draw.chance(85) {
        return Some(Step::roost(format!("db stop {name}")).preparing());
    }
    let intents = [Intent::Promotes(format!("db/{name}")), Intent::Reduces(format!("replica/{name}"))];
    Some(Step::roost(format!("db promote {name}")).means(intents))
}
