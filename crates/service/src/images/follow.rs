//! Shows the fetch of an image as the progress of an operation.

use super::ProgressLines;
use api::{
    Bytes, Error, Result,
    image::{ImageProgress, ImageRecord},
    operation::OperationProgress,
};
use operation::Context;
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;

/// The wait before a fetch that ended without a result fails the operation. A manager that is stopping drops its fetches, and the
/// next one must still find the operation running.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// Shows the progress of a fetch until it ends. The amount done is absent only while the fetch waits for its turn or for a
/// response.
pub async fn follow_fetch<D: Serialize + DeserializeOwned>(ctx: &Context<D>, mut lines: ProgressLines) -> Result<ImageRecord> {
    while let Some(line) = lines.recv().await {
        let (message, done, total) = match line {
            ImageProgress::Done { image } => return Ok(*image),
            ImageProgress::Failed { error } => return Err(error),
            ImageProgress::Fetching { what, done, total } => (what, Some(Bytes(done)), (total > 0).then_some(Bytes(total))),
            ImageProgress::Working { message } | ImageProgress::Step { text: message, .. } => (message, Some(Bytes(0)), None),
            ImageProgress::Waiting { message } => (message, None, None),
            ImageProgress::Output { .. } | ImageProgress::Loaded { .. } | ImageProgress::Pushed { .. } => continue,
        };
        ctx.progress(OperationProgress { message, done, total });
    }
    tokio::time::sleep(SHUTDOWN_GRACE).await;
    Err(Error::failed("the fetch of the image ended without a result"))
}
