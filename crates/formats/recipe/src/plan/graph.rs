//! The dependency graph of a build's stages.

use super::names::StageNames;
use crate::{
    dockerfile::Dockerfile,
    effect::Origin,
    error::{Error, Problem},
    stage_id::StageId,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry};

/// A dependency of a stage on the place that it takes files from, such as another stage or an image, with the line that causes
/// it.
#[derive(Clone, Debug)]
pub struct Edge {
    pub stage: StageId,
    pub origin: Origin,
    pub line: u32,
}

/// Maps each stage to the stages that it depends on, each with the first line that causes the dependency.
#[derive(Debug, Default)]
pub struct Graph(BTreeMap<StageId, BTreeMap<StageId, u32>>);

impl Graph {
    pub fn add(&mut self, edges: Vec<Edge>) {
        for edge in edges {
            if let Origin::Stage(to) = edge.origin {
                self.0.entry(edge.stage).or_default().entry(to).or_insert(edge.line);
            }
        }
    }

    fn dependencies(&self, stage: StageId) -> impl Iterator<Item = StageId> {
        self.0.get(&stage).into_iter().flat_map(BTreeMap::keys).copied()
    }

    /// Returns `from` and all of its transitive dependencies.
    pub fn reachable(&self, from: StageId) -> BTreeSet<StageId> {
        let mut reached = BTreeSet::from([from]);
        let mut next = vec![from];
        while let Some(stage) = next.pop() {
            next.extend(self.dependencies(stage).filter(|stage| reached.insert(*stage)));
        }
        reached
    }

    /// Rejects dependency cycles, and dependencies on a stage that is defined later in the file.
    pub fn check(&self, file: &Dockerfile) -> Result<(), Error> {
        let names = StageNames::new(file);
        let mut below = None;
        for (from, needs) in &self.0 {
            // One dependency per stage is enough to check: any dependency on a later stage is an error, whether or not it is part
            // of a cycle.
            let Some((to, line)) = needs.iter().find(|(to, _)| *to >= from) else { continue };
            if let Some(path) = self.shortest_path(*to, *from) {
                let chain: Vec<String> = std::iter::once(*from).chain(path).map(|id| names.display_name(id)).collect();
                let problem = Problem::Cycle { name: names.display_name(*from), chain: chain.join(" needs ") };
                return Err(file.location(*line).error(problem));
            }
            below.get_or_insert((*to, *line));
        }
        let Some((to, line)) = below else { return Ok(()) };
        let defined_at = file.sections.get(to.0).map_or(0, |section| section.first);
        Err(file.location(line).error(Problem::StageBelow { name: names.display_name(to), line: defined_at }))
    }

    /// Returns a shortest dependency path from `from` to `to`, including both.
    fn shortest_path(&self, from: StageId, to: StageId) -> Option<Vec<StageId>> {
        let mut before: BTreeMap<StageId, StageId> = BTreeMap::from([(from, from)]);
        let mut next = VecDeque::from([from]);
        while let Some(stage) = next.pop_front() {
            if stage == to {
                let mut path = vec![to];
                let mut at = to;
                while let Some(earlier) = before.get(&at).copied().filter(|earlier| *earlier != at) {
                    path.push(earlier);
                    at = earlier;
                }
                path.reverse();
                return Some(path);
            }
            for needed in self.dependencies(stage) {
                if let Entry::Vacant(vacant) = before.entry(needed) {
                    vacant.insert(stage);
                    next.push_back(needed);
                }
            }
        }
        None
    }
}
