//! Follows the manager's `launch` operation, which fetches a workload's image and then creates or upgrades the workload.
//!
//! Commands first send their change without a registry login, and launch only if the manager reports a missing image. Reading a
//! login can run a credential helper, which may be slow or may prompt the user.

use crate::{
    client::{operation, registry_credentials},
    command::image,
    output::message,
    terminal::interrupt::Interrupt,
};
use api::{
    Bytes, Error, Kind, Result, Span,
    image::ImageProgress,
    operation::{OperationProgress, OperationView},
    view::{BootstrapRequest, ChangeSummary, LaunchRequest, LaunchResponse, LaunchResult},
};
use futures_util::stream;
use std::pin::pin;
use tokio::sync::{mpsc, watch};
use wire::client::Client;

/// The number of progress updates that may wait to be drawn. Further ones are dropped.
const PROGRESS_BUFFER: usize = 64;

/// The stage that a command's launch has reached.
#[derive(Clone, Default, PartialEq, Eq)]
enum Stage {
    /// The command has not needed a launch so far.
    #[default]
    Idle,
    /// The request has been sent, and the manager has not responded yet.
    Requested,
    /// The operation with this id is running.
    Running(String),
    Ended,
}

/// Starts and follows the launch of one command, and cancels it if the command is interrupted.
pub struct Launcher<'a> {
    pub client: &'a Client,
    stage: watch::Sender<Stage>,
}

impl<'a> Launcher<'a> {
    pub fn new(client: &'a Client) -> Self {
        Self { client, stage: watch::Sender::default() }
    }

    /// Sends a launch with the saved login for its registry, shows the progress, and returns the change once it has been made.
    /// Cancels the launch if the image has not arrived after `timeout`.
    pub async fn launch(&self, mut request: LaunchRequest, timeout: Option<Span>) -> Result<LaunchResponse> {
        let image = request.workload.images().first().copied().unwrap_or_default().to_owned();
        let is_built = BootstrapRequest::for_image(&image).is_some();
        if request.workload.is_dry_run() {
            return self.client.post(LaunchRequest::PATH, &request).await;
        }
        request.login = if is_built { None } else { registry_credentials::login_for_image(&image) };
        self.stage.send_replace(Stage::Requested);
        let launched = async {
            let response: LaunchResponse = self.client.post(LaunchRequest::PATH, &request).await?;
            let Some(id) = response.changed.operation.clone().filter(|_| !response.fetching.is_empty()) else {
                return Ok(response);
            };
            self.stage.send_replace(Stage::Running(id.clone()));
            if is_built {
                message::note(&format!("image {image} does not exist yet: building it from packages"));
            }
            Ok(LaunchResponse { changed: self.follow_within(&id, &image, timeout).await?, ..response })
        };
        let launched = launched.await;
        self.stage.send_replace(Stage::Ended);
        launched
    }

    async fn follow_within(&self, id: &str, image: &str, timeout: Option<Span>) -> Result<ChangeSummary> {
        let mut followed = pin!(follow(self.client, id, image));
        let Some(timeout) = timeout else { return followed.await };
        if let Ok(outcome) = tokio::time::timeout(timeout.duration(), &mut followed).await {
            return outcome;
        }
        if self.cancel().await {
            return Err(Error::not_placed(format!("image {image} was not available after {timeout}")));
        }
        followed.await
    }

    /// Waits until the launch has started, and cancels it. Returns whether that has prevented the change. Never returns if the
    /// command needs no launch.
    pub async fn cancel(&self) -> bool {
        let Stage::Running(id) = self.wait_for(|stage| matches!(stage, Stage::Running(_) | Stage::Ended)).await else {
            return false;
        };
        match self.client.delete::<(), ChangeSummary>(&operation::path_of(&id), &()).await {
            Ok(_) => true,
            Err(error) if error.kind == Kind::Conflict => false,
            Err(error) => {
                message::note(&format!("cannot cancel the launch: {error}; see: roost operation show {id}"));
                false
            }
        }
    }

    /// Runs a command that may launch. From the start of the launch, a termination signal cancels it and ends the command, so
    /// that the manager does not create the workload after the user has given up.
    pub async fn cancel_on_signal(&self, command: impl Future<Output = Result<u8>>) -> Result<u8> {
        let mut command = Box::pin(command);
        let signalled = async {
            self.wait_for(|stage| *stage != Stage::Idle).await;
            Ok::<_, Error>(Interrupt::listen()?.next().await)
        };
        let signal = tokio::select! {
            // A command that waits for its workload reports Ctrl-C by itself.
            biased;
            code = &mut command => return code,
            signal = signalled => signal?,
        };
        // The command keeps running meanwhile, because the response with the operation's id may still be on its way.
        tokio::select! {
            biased;
            _ = self.cancel() => {}
            _ = &mut command => {}
        }
        Ok(signal_exit_code(signal))
    }

    async fn wait_for(&self, is_reached: impl FnMut(&Stage) -> bool) -> Stage {
        let mut stages = self.stage.subscribe();
        stages.wait_for(is_reached).await.map_or(Stage::Ended, |stage| Stage::clone(&stage))
    }
}

/// Returns the conventional exit code of a process that was ended by `signal`.
pub fn signal_exit_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(1)
}

/// Shows a launch's progress until it has ended, and prints the images that it fetched. Returns the summary of its change, whose
/// operation is the rollout of an upgrade.
async fn follow(client: &Client, id: &str, image: &str) -> Result<ChangeSummary> {
    let (sender, mut receiver) = mpsc::channel(PROGRESS_BUFFER);
    let shown = image::follow(stream::poll_fn(move |cx| receiver.poll_recv(cx).map(|line| line.map(Ok))), image);
    let followed = async {
        let show =
            |view: &OperationView| view.progress.iter().for_each(|progress| drop(sender.try_send(image_progress(progress))));
        let view = operation::follow(client, id, show).await;
        let images = view.as_ref().map(|view| launch_result(view).images).unwrap_or_default();
        let _ = sender.send(ImageProgress::Loaded { images }).await;
        view
    };
    let (view, shown) = tokio::join!(followed, shown);
    let view = shown.and(view)?;
    let result = operation::result_of(&view)?;
    let summary = [result.summary, result.warnings].concat();
    Ok(ChangeSummary { summary, operation: launch_result(&view).rollout, ..ChangeSummary::default() })
}

fn launch_result(view: &OperationView) -> LaunchResult {
    let value = view.result.as_ref().and_then(|result| result.value.clone());
    value.and_then(|value| api::json::from_value(value).ok()).unwrap_or_default()
}

/// Converts the progress of a launch to that of the image that it fetches.
fn image_progress(OperationProgress { message, done, total, .. }: &OperationProgress) -> ImageProgress {
    let message = message.clone();
    match (*done, *total) {
        (None, _) => ImageProgress::Waiting { message },
        (Some(Bytes(0)), None) => ImageProgress::Working { message },
        (Some(done), total) => {
            ImageProgress::Fetching { what: message, layer: None, done: done.0, total: total.map_or(0, |total| total.0) }
        }
    }
}
