//! Measures the sizes of volumes and writable layers for the history. That visits every file, so it runs apart from the samples.

use super::{history::Tree, samples::SAMPLE_INTERVAL};
use crate::{disk, engine::context::AgentContext, volumes};
use base::{
    env::{next_tick, timer},
    supervise::Scope,
    sync::IgnorePoison as _,
};
use futures_util::FutureExt as _;
use model::volume::Role;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The time between two measurements of one tree is this multiple of the time that the last one took, within the bounds below.
const INTERVAL_FACTOR: u32 = 2_000;
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL_MAX: Duration = Duration::from_secs(3_600);
/// The pause after a round, as a multiple of its duration. It limits the cost of many large trees.
const PAUSE_FACTOR: u32 = 50;
/// The delay of the first round, which needs the list of volumes and should end before the first sample.
const START_DELAY: Duration = Duration::from_secs(5);

/// Measures the trees that are due, until shutdown.
pub async fn run(ctx: Arc<AgentContext>) -> Result<(), String> {
    let mut due = BTreeMap::new();
    tokio::time::sleep(START_DELAY).await;
    loop {
        let (trees, round) = (trees(&ctx), timer());
        due.retain(|tree, at| trees.contains(tree) && *at > round);
        ctx.history.sizes.lock().ignore_poison().retain(|tree, _| trees.contains(tree));
        let (own, missing) = (Arc::clone(&ctx), Vec::from_iter(trees.into_iter().filter(|tree| !due.contains_key(tree))));
        let measure_one = move |tree: Tree| {
            let begun = own.scope.stopping().now_or_never().is_none().then(timer)?;
            measure(&own, tree.clone());
            Some((tree, round + ((timer() - begun) * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX)))
        };
        if !missing.is_empty() {
            due.extend(Scope::blocking(move || Vec::from_iter(missing.into_iter().map_while(measure_one))).await?);
        }
        let pause = ((timer() - round) * PAUSE_FACTOR).min(INTERVAL_MAX);
        tokio::time::sleep_until(next_tick(SAMPLE_INTERVAL).max(timer() + pause)).await;
    }
}

/// Lists the running pods, and the volumes whose live data is on this server.
fn trees(ctx: &AgentContext) -> BTreeSet<Tree> {
    let state = ctx.lock();
    let held = state.usage.volumes.iter().filter(|name| state.volume(name).is_none_or(|volume| volume.role == Role::Holder));
    let running = state.pods.iter().filter(|(_, pod)| pod.is_up()).map(|(id, _)| Tree::WritableLayers(*id));
    held.cloned().map(Tree::Volume).chain(running).collect()
}

fn measure(ctx: &AgentContext, tree: Tree) {
    let size = match &tree {
        Tree::Volume(name) => volumes::local_directory(ctx, name).map(|path| disk::usage::tree_size(&path).bytes),
        Tree::WritableLayers(id) => Some(disk::writable_layer_size(ctx, *id).0),
    };
    ctx.history.sizes.lock().ignore_poison().extend(size.map(|size| (tree, size)));
}
