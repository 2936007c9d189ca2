//! Decides whether a part may leave its pool, from the surveys that the servers have taken for that request.
//!
//! *Invariant:* a report is never proof. It can be seconds old, and a replacement in that time leaves a part empty.

use super::find;
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    resource::{
        Pool, Record, Spec,
        pool::{Part, PoolType},
    },
    volume::shared_storage::{ChunkCount, Survey},
};
use std::collections::{BTreeMap, BTreeSet};

/// The survey of each server that has answered.
pub type Surveys = BTreeMap<Name, Survey>;

/// The removal of one part from a pool, by its replacement.
pub struct Removal<'a> {
    pub name: &'a Name,
    /// The pool as it is stored, and the time of its last change.
    pool: &'a Pool,
    changed: Timestamp,
    index: usize,
    /// Whether the part's server has left the cluster. Whoever forced that has accepted the loss of its data.
    is_abandoned: bool,
}

impl<'a> Removal<'a> {
    /// Returns the removal that the next version of a pool asks for, if it has one.
    pub fn of(state: &'a ClusterState, next: &Record) -> Option<Self> {
        let stored = find(state, &next.name)?;
        let (Spec::Pool(pool), Spec::Pool(after)) = (&stored.spec, &next.spec) else { return None };
        let index = pool.parts.iter().position(|part| !after.parts.contains(part))?;
        let is_abandoned = !state.servers.contains_key(&pool.parts[index].server);
        Some(Self { name: &stored.name, pool, changed: stored.changed, index, is_abandoned })
    }

    /// Returns the part that leaves.
    pub fn part(&self) -> &'a Part {
        &self.pool.parts[self.index]
    }

    /// Returns the indices of the parts that can have copies of the same data, including the one that leaves.
    fn group(&self) -> std::ops::Range<usize> {
        if self.pool.kind == PoolType::Gluster { Pool::replica_set(self.index) } else { 0..self.pool.parts.len() }
    }

    /// Returns the servers to survey.
    pub fn servers(&self) -> BTreeSet<&'a Name> {
        self.pool.parts[self.group()].iter().map(|part| &part.server).collect()
    }

    /// Fails unless the surveys show that the part has no data which the others lack.
    pub fn check(&self, surveys: &Surveys) -> Result<()> {
        let stale = surveys.iter().find(|(_, survey)| survey.changed != self.changed);
        let obstacle = match (stale, self.pool.kind) {
            (_, PoolType::Moosefs) if self.is_abandoned => None,
            (Some((server, _)), _) => Some(format!("{server} has not applied the pool's last change")),
            (None, PoolType::Gluster) => self.obstacle_in_gluster(surveys),
            (None, PoolType::Moosefs) => self.obstacle_in_moosefs(surveys),
        };
        obstacle.map_or(Ok(()), |why| {
            Err(Error::conflict(format!("{} cannot be replaced while {why}", self.part()))
                .hint(format!("see: roost why {}", self.name)))
        })
    }

    /// Whether the pool is still taking in a change, so that a survey a few seconds later may have another outcome.
    pub fn is_settling(&self, surveys: &Surveys) -> bool {
        let is_moving = |count: &ChunkCount| count.is_provisional || self.counted_but_down(surveys, count).next().is_some();
        surveys.values().any(|survey| survey.changed != self.changed) || self.chunks(surveys).is_some_and(is_moving)
    }

    /// Both other bricks must be up, because they mark the new brick as empty. If the old brick is up too, both must be current,
    /// since waiting achieves that. If it is down, one current brick with data is enough.
    fn obstacle_in_gluster(&self, surveys: &Surveys) -> Option<String> {
        let others: Vec<_> =
            self.group().filter(|index| *index != self.index).map(|index| (index, &self.pool.parts[index])).collect();
        for (_, part) in &others {
            if !is_served(surveys, part) {
                return Some(format!("{part} is down"));
            }
            let is_cut_off = |server: &Name| surveys.get(server).is_some_and(|survey| survey.unreachable.contains(&part.port));
            if let Some((_, other)) = others.iter().find(|(_, other)| is_cut_off(&other.server)) {
                return Some(format!("{} cannot connect to {part}", other.server));
            }
        }
        let is_outdated = |part: &Part| surveys.values().any(|survey| survey.outdated.contains(&part.port));
        let has_current_data = others.iter().any(|(index, part)| !self.pool.is_arbiter(*index) && !is_outdated(part));
        let (_, behind) = others.iter().find(|(_, part)| is_outdated(part))?;
        let is_needed = !self.is_abandoned && (!has_current_data || is_served(surveys, self.part()));
        is_needed.then(|| format!("the pool is healing: {behind} lacks changes that it may have"))
    }

    /// The master does not say which parts have a chunk. While it counts the old part, every chunk therefore needs two copies.
    /// A chunk without any copy may be on the old part, unless that is counted and works.
    fn obstacle_in_moosefs(&self, surveys: &Surveys) -> Option<String> {
        let Some(count) = self.chunks(surveys) else { return Some("the master is down".to_owned()) };
        let is_counted = count.counted.contains(&self.part().port);
        if let Some(part) = self.counted_but_down(surveys, count).find(|part| *part != self.part()) {
            Some(format!("{part} is down"))
        } else if count.is_provisional {
            Some("the master is still counting the copies".to_owned())
        } else if count.missing > 0 && !(is_counted && is_served(surveys, self.part())) {
            Some(format!("it may have chunks that no other part has: {} have no copy", count.missing))
        } else if count.single > 0 && is_counted {
            Some(format!("the pool is healing: {} chunks have only one copy", count.single))
        } else {
            None
        }
    }

    fn chunks<'s>(&self, surveys: &'s Surveys) -> Option<&'s ChunkCount> {
        surveys.get(&self.pool.master_part()?.server)?.chunks.as_ref()
    }

    /// Returns the parts whose copies the master counts, although their servers do not confirm that they work.
    fn counted_but_down(&self, surveys: &Surveys, count: &ChunkCount) -> impl Iterator<Item = &'a Part> {
        self.pool.parts.iter().filter(move |part| count.counted.contains(&part.port) && !is_served(surveys, part))
    }
}

fn is_served(surveys: &Surveys, part: &Part) -> bool {
    surveys.get(&part.server).is_some_and(|survey| survey.served.contains(&part.port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::shared::testing::{CHANGED, PORTS, cluster, name};
    use serde_json::{Value, json};

    /// Builds the surveys of s1 to s3 from their differences to one of a served part. A null means that a server does not answer.
    fn surveys(differences: [Value; 3]) -> Surveys {
        let mut all = Surveys::new();
        for (index, difference) in differences.iter().enumerate() {
            let Some(fields) = difference.as_object() else { continue };
            let mut survey = json!({"changed": CHANGED, "served": [PORTS[index]]});
            survey.as_object_mut().unwrap().extend(fields.clone());
            all.insert(name(&format!("s{}", index + 1)), api::json::from_value(survey).unwrap());
        }
        all
    }

    fn without(record: &Record, index: usize) -> Record {
        let mut next = record.clone();
        let Spec::Pool(pool) = &mut next.spec else { panic!("{record:?}") };
        pool.parts[index].port = 7600;
        next
    }

    /// Returns whether each of the three parts may be replaced.
    fn replaceable(kind: &str, differences: [Value; 3]) -> [bool; 3] {
        let ((state, record), surveys) = (cluster(kind, [json!({}), json!({}), json!({})]), surveys(differences));
        [0, 1, 2].map(|index| Removal::of(&state, &without(&record, index)).unwrap().check(&surveys).is_ok())
    }

    #[test]
    fn a_brick_that_may_have_the_only_copy_is_not_replaced() {
        let (well, lacks) = (|| json!({}), |index: usize| json!({"outdated": [PORTS[index]]}));
        assert_eq!(replaceable("gluster", [well(), well(), well()]), [true; 3]);
        assert_eq!(replaceable("gluster", [lacks(1), well(), well()]), [false, true, false]);
        assert_eq!(replaceable("gluster", [lacks(1), Value::Null, well()]), [false, true, false]);
        assert_eq!(replaceable("gluster", [well(), Value::Null, Value::Null]), [false; 3]);
        assert_eq!(replaceable("gluster", [well(), json!({"changed": 1}), well()]), [false; 3]);
        assert_eq!(replaceable("gluster", [json!({"unreachable": [PORTS[1]]}), well(), well()]), [true, true, false]);
    }

    #[test]
    fn a_brick_that_is_down_needs_another_with_current_data() {
        // The third brick is an arbiter.
        let lacks = |index: usize| json!({"outdated": [PORTS[index]]});
        assert_eq!(replaceable("gluster", [Value::Null, json!({}), lacks(1)]), [false; 3]);
        assert_eq!(replaceable("gluster", [Value::Null, lacks(2), json!({})]), [true, false, false]);
    }

    #[test]
    fn a_chunk_server_is_replaced_only_if_every_chunk_has_another_copy() {
        let third =
            |chunks: Value, second: Value, own: Value| replaceable("moosefs", [json!({"chunks": chunks}), second, own])[2];
        let (well, others) = (|| json!({}), &PORTS[..2]);
        assert!(third(json!({"counted": PORTS, "pending": 4}), well(), well()));
        assert!(!third(json!({"counted": PORTS, "single": 1}), well(), well()));
        assert!(third(json!({"counted": others, "single": 1}), well(), Value::Null));
        assert!(!third(json!({"counted": others, "missing": 1}), well(), Value::Null));
        assert!(third(json!({"counted": PORTS, "missing": 1}), well(), well()));
        assert!(!third(json!({"counted": PORTS, "is_provisional": true}), well(), well()));
        assert!(!third(json!({"counted": PORTS}), json!({"served": []}), well()), "the other copy may be on a failed disk");
        assert!(!third(Value::Null, well(), well()));
    }

    #[test]
    fn the_part_of_a_deleted_server_is_replaced_without_proof() {
        let (mut state, record) = cluster("moosefs", [json!({}), json!({}), json!({})]);
        state.servers.remove(&name("s3"));
        let next = without(&record, 2);
        assert!(Removal::of(&state, &next).unwrap().check(&Surveys::new()).is_ok());
        assert!(Removal::of(&state, &record).is_none());
    }
}
