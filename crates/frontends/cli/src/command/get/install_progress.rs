//! Shows the progress while the manager installs an app, and cancels the installation on Ctrl-C.

use crate::{
    command::{build, image::print_image_ready, run},
    output::message,
    progress::{self, RECONNECT_INTERVAL, RECONNECT_TIMEOUT, WaitOptions},
    terminal::interrupt::Interrupt,
};
use api::{
    Error, Kind, Name, Result,
    cluster::app::{AppImageRequest, GetProgress, GetRequest, InstalledApp, Origin},
    image::ImageProgress,
    path,
};
use base::env::timer;
use futures_util::{StreamExt as _, stream};
use http::Method;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout};
use wire::client::{Client, Lines};

/// How long to keep showing the containers' progress after the installation has finished.
const FINAL_PROGRESS_TIMEOUT: Duration = Duration::from_secs(5);
/// An effectively infinite client-side timeout. The manager enforces the real one.
const NO_TIMEOUT: Duration = Duration::from_secs(1 << 30);

/// The successful result of an installation request.
pub enum InstallOutcome {
    /// The app is installed.
    Installed(Box<InstalledApp>),
    /// The changes that a dry run would make.
    DryRun(Vec<String>),
}

/// Asks the manager to install an app, and shows the progress. Ctrl-C cancels the installation, and the manager removes what it
/// had created.
pub async fn install(client: &Client, path: &str, request: GetRequest) -> Result<InstallOutcome> {
    let mut interrupt = Interrupt::listen()?;
    let app = request.app.clone();
    let following = install_with_retries(client, path, request);
    tokio::pin!(following);
    tokio::select! {
        // Check for Ctrl-C first, because the progress display also reacts to it.
        biased;
        () = interrupt.wait() => {}
        end = &mut following => return end,
    }
    match client.send::<(), ()>(Method::DELETE, path, &()).await {
        Ok(()) => following.await,
        Err(error) if error.kind == Kind::NotFound => Err(Error::failed(format!("installing {app} was interrupted"))),
        Err(error) => Err(error),
    }
}

/// The data received from the manager so far, which is needed to resume an installation after a lost connection.
struct ResumeState {
    /// The time at which the last message arrived.
    last_message: Instant,
    generation: Option<u64>,
    secrets: BTreeMap<String, String>,
}

/// The result of one connection to the manager.
enum Attempt {
    Finished(Result<InstallOutcome>),
    /// The connection broke. A restarted manager resumes the installation, so the request can be retried.
    Disconnected(Error),
}

impl Attempt {
    fn failed(error: Error) -> Self {
        if error.kind == Kind::Unreachable { Self::Disconnected(error) } else { Self::Finished(Err(error)) }
    }
}

async fn install_with_retries(client: &Client, path: &str, mut request: GetRequest) -> Result<InstallOutcome> {
    let mut heard = ResumeState { last_message: timer(), generation: None, secrets: BTreeMap::new() };
    loop {
        match try_install(client, path, &request, &mut heard).await {
            Attempt::Disconnected(_) if heard.last_message.elapsed() < RECONNECT_TIMEOUT => {
                tokio::time::sleep(RECONNECT_INTERVAL).await
            }
            Attempt::Disconnected(error) => return Err(error),
            Attempt::Finished(Ok(InstallOutcome::Installed(got))) => {
                let url = got.url.as_ref().map_or_else(String::new, |url| format!(" · {url}"));
                message::done(&format!("{} is installed{url}", got.name));
                return Ok(InstallOutcome::Installed(Box::new(InstalledApp { secrets: heard.secrets, ..*got })));
            }
            Attempt::Finished(end) => return end,
        }
        request.resume = heard.generation;
    }
}

async fn try_install(client: &Client, path: &str, request: &GetRequest, state: &mut ResumeState) -> Attempt {
    let mut lines = match post_for_progress(client, path, request).await {
        Ok(lines) => lines,
        Err(error) => return Attempt::failed(error),
    };
    loop {
        let line = lines.next().await;
        state.last_message = timer();
        match line {
            Some(Ok(GetProgress::Image { name, progress })) => show_image_progress(&mut lines, &name, progress).await,
            Some(Ok(GetProgress::Begun { generation, secrets })) => {
                (state.generation, state.secrets) = (Some(generation), secrets);
            }
            Some(Ok(GetProgress::Made(containers))) => return show_container_progress(client, &mut lines, &containers).await,
            line => {
                if let Some(answer) = final_result(line) {
                    return answer;
                }
            }
        }
    }
}

/// Handles one progress message. Returns the result if it ends the response, or `None` if more messages follow.
fn final_result(line: Option<Result<GetProgress>>) -> Option<Attempt> {
    match line {
        None => Some(Attempt::Disconnected(Error::unreachable("the connection closed before the app was installed"))),
        Some(Err(error)) => Some(Attempt::failed(error)),
        Some(Ok(GetProgress::Done(got))) => Some(Attempt::Finished(Ok(InstallOutcome::Installed(got)))),
        Some(Ok(GetProgress::Would(summary))) => Some(Attempt::Finished(Ok(InstallOutcome::DryRun(summary)))),
        Some(Ok(GetProgress::Failed(error))) => Some(Attempt::Finished(Err(error))),
        Some(Ok(GetProgress::Note(message))) => {
            message::note(&message);
            None
        }
        Some(Ok(_)) => None,
    }
}

/// Asks the manager to pull or build an app's image for a job, and shows the progress. Returns the source that it has chosen.
pub async fn ensure_app_image(client: &Client, request: &AppImageRequest, dry_run: bool) -> Result<Origin> {
    let mut lines = post_for_progress(client, &format!("{}:app?dry_run={dry_run}", path::IMAGES), request).await?;
    while let Some(line) = lines.next().await {
        match line? {
            GetProgress::Chosen(origin) => return Ok(origin),
            GetProgress::Image { name, progress } => show_image_progress(&mut lines, &name, progress).await,
            GetProgress::Note(message) => message::note(&message),
            GetProgress::Failed(error) => return Err(error),
            _ => {}
        }
    }
    Err(Error::unreachable("the connection closed before the image was ready"))
}

async fn post_for_progress<B: serde::Serialize + Sync>(client: &Client, path: &str, request: &B) -> Result<Lines<GetProgress>> {
    let body = serde_json::to_vec(request).map_err(|error| Error::failed(error.to_string()))?;
    let headers = [("content-type", "application/json".to_owned())];
    client.lines(Method::POST, path, Some(body.into()), &headers).await
}

/// Shows the progress of an image's pull or build. Errors are ignored here, because the manager decides whether they are fatal.
async fn show_image_progress(lines: &mut Lines<GetProgress>, name: &str, first: ImageProgress) {
    let rest = lines.map(|line| match line? {
        GetProgress::Image { progress, .. } => Ok(progress),
        _ => Err(Error::failed("unexpected message while waiting for the image")),
    });
    let all = stream::iter([Ok(first)]).chain(rest);
    if let Ok((image, took)) = build::follow_on_one_line(all, name).await {
        print_image_ready(&image, took);
    }
}

/// Shows the progress of each container until it runs, while reading the manager's messages until the final one.
async fn show_container_progress(client: &Client, lines: &mut Lines<GetProgress>, containers: &[Name]) -> Attempt {
    let shown = async {
        for name in containers {
            let watch = format!("{}/{name}?watch=true", path::CONTAINERS);
            let followed = progress::wait_until(
                client,
                WaitOptions { name: name.as_str(), path: &watch, timeout: NO_TIMEOUT },
                progress::running_state,
            )
            .await;
            let Ok((Some(view), _)) = followed else { return };
            // Wait for DNS and routes, so that external clients can reach the container by name.
            progress::wait_for_routes(client).await;
            run::print_container_summary(client, &view).await;
        }
    };
    let ended = async {
        loop {
            if let Some(answer) = final_result(lines.next().await) {
                return answer;
            }
        }
    };
    tokio::pin!(shown, ended);
    tokio::select! {
        () = &mut shown => ended.await,
        answer = &mut ended => {
            if matches!(answer, Attempt::Finished(Ok(_))) {
                let _ = timeout(FINAL_PROGRESS_TIMEOUT, shown).await;
            }
            answer
        }
    }
}
