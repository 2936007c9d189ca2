//! Runs work in a task of its own, with a channel for its progress.

use super::Images;
use api::{
    Error, Result,
    image::{ImageProgress, ImageRecord},
};
use base::supervise::Scope;
use tokio::sync::mpsc;

/// The number of progress lines buffered for a client. Further ones are dropped, except for the final line.
pub const PROGRESS_BUFFER: usize = 64;

/// The channel for progress updates. Sending is harmless if the receiver is gone.
pub type Progress = mpsc::Sender<ImageProgress>;

/// The progress of work on an image. The last line is its result or its error.
pub type ProgressLines = mpsc::Receiver<ImageProgress>;

/// Returns a progress channel that discards everything sent to it.
pub fn no_progress() -> Progress {
    mpsc::channel(1).0
}

/// Runs `work` in its own task, so that it finishes even if the receiver is dropped. The receiver gets its progress and then its
/// result. `failed` converts an error to the final line.
pub fn stream_task<T, F, Fut>(scope: &Scope, failed: fn(Error) -> T, work: F) -> mpsc::Receiver<T>
where
    T: Send + 'static,
    F: FnOnce(mpsc::Sender<T>) -> Fut,
    Fut: Future<Output = Result<T>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(PROGRESS_BUFFER);
    let working = work(sender.clone());
    scope.job(async move {
        let last = working.await.unwrap_or_else(failed);
        let _ = sender.send(last).await;
    });
    receiver
}

impl Images {
    /// Like [`stream_task`], for work that results in one image.
    pub fn stream_image_task<F, Fut>(&self, work: F) -> ProgressLines
    where
        F: FnOnce(Progress) -> Fut,
        Fut: Future<Output = Result<ImageRecord>> + Send + 'static,
    {
        stream_task(&self.scope, failed_line, |progress| {
            let working = work(progress);
            async move { working.await.map(|image| ImageProgress::Done { image: Box::new(image) }) }
        })
    }
}

pub(super) const fn failed_line(error: Error) -> ImageProgress {
    ImageProgress::Failed { error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_error_is_the_last_line_after_the_progress() {
        let mut lines = stream_task(
            &Scope::new(),
            |error| error.message,
            |progress| async move {
                progress.send("working".to_owned()).await.unwrap();
                Err(Error::failed("broken"))
            },
        );
        assert_eq!(lines.recv().await.as_deref(), Some("working"));
        assert_eq!(lines.recv().await.as_deref(), Some("broken"));
        assert_eq!(lines.recv().await, None);
    }
}
