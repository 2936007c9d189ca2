//! The section for images. Each pod's worker fetches the images that its pod lacks, so a change needs no reaction here.

use crate::engine::{
    context::AgentContext,
    section::{Progress, Section, Status, Task},
    state::State,
};
use base::supervise::Scope;
use driver::Content;
use futures_util::{FutureExt as _, future::BoxFuture};
use model::{
    assignment::sections::IMAGES,
    collections::CollectMap as _,
    plan::Wanted,
    report::Report,
    spec::{PodTemplate, Power},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often abandoned uploads are removed.
const UPLOAD_EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

pub struct Images;

impl Section for Images {
    fn name(&self) -> &'static str {
        IMAGES
    }

    fn recover<'a>(&'a self, ctx: &'a AgentContext) -> BoxFuture<'a, Result<(), String>> {
        list_local_images(ctx).boxed()
    }

    fn start(&self, ctx: &Arc<AgentContext>) -> Vec<Task> {
        vec![Task::new("uploads", expire_uploads(Arc::clone(&ctx.drivers.content)))]
    }

    fn report(&self, state: &State, _now: Instant, report: &mut Report) -> Status {
        report.images = state.images.keys().cloned().collect();
        Status::from(if has_all_images(state) { Progress::Applied } else { Progress::Pending })
    }
}

/// Whether the server has the images of every pod that is meant to run.
fn has_all_images(state: &State) -> bool {
    let Some(assignment) = &state.assignment else { return false };
    let is_complete = |template: &Arc<PodTemplate>| {
        let mut digests = template.images().filter_map(|used| used.digest.as_ref());
        digests.all(|digest| state.images.contains_key(digest))
    };
    let pods = assignment.pods.values().filter(|pod| pod.wanted == Wanted::Run && pod.power != Power::Off);
    assignment.templates.values().all(is_complete)
        || pods.filter_map(|pod| assignment.templates.get(&pod.template)).all(is_complete)
}

async fn list_local_images(ctx: &AgentContext) -> Result<(), String> {
    let driver = Arc::clone(&ctx.drivers.images);
    let images = Scope::blocking(move || driver.list()).await?.map_err(|error| format!("images: {error}"))?;
    ctx.lock().images = images.into_iter().map(|image| (image.digest.clone(), Arc::new(image))).collect_map();
    Ok(())
}

/// Removes abandoned uploads periodically until shutdown.
async fn expire_uploads(content: Arc<dyn Content>) -> Result<(), String> {
    loop {
        tokio::time::sleep(UPLOAD_EXPIRY_INTERVAL).await;
        let content = Arc::clone(&content);
        Scope::blocking(move || content.expire()).await?;
    }
}
