//! What is shown while the manager gets an app, and how that is given up.

use crate::{
    command::{build, image::announce, run},
    interrupt::Interrupt,
    progress::{self, AGAIN, AWAY, Awaited},
    say,
};
use api::{
    Error, Kind, Name, Result,
    app::{AppImageRequest, GetProgress, GetRequest, Got},
    image::ImageProgress,
    path,
};
use base::env::timer;
use futures_util::{StreamExt as _, stream};
use http::Method;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout};
use wire::client::{Client, Lines};

/// What is still shown of containers when the app is there.
const SHOWN: Duration = Duration::from_secs(5);
/// The manager says when it has taken too long.
const FOR_EVER: Duration = Duration::from_secs(1 << 30);

/// How it ended well.
pub enum End {
    /// It is there.
    Got(Box<Got>),
    /// What would be done.
    Would(Vec<String>),
}

/// Has an app made, and shows how it goes. Who interrupts this finds nothing of it afterwards.
pub async fn follow(client: &Client, path: &str, request: GetRequest) -> Result<End> {
    let mut interrupt = Interrupt::listen()?;
    let app = request.app.clone();
    let following = patiently(client, path, request);
    tokio::pin!(following);
    tokio::select! {
        // First, since what is shown hears Ctrl-C as well.
        biased;
        () = interrupt.wait() => {}
        end = &mut following => return end,
    }
    match client.send::<(), ()>(Method::DELETE, path, &()).await {
        Ok(()) => following.await,
        Err(error) if error.kind == Kind::NotFound => Err(Error::failed(format!("getting {app} was interrupted"))),
        Err(error) => Err(error),
    }
}

/// What was heard so far.
struct Heard {
    /// When something came last.
    at: Instant,
    generation: Option<u64>,
    secrets: BTreeMap<String, String>,
}

/// How one answer ended.
enum Answer {
    Whole(Result<End>),
    /// The connection broke. A manager that is started again goes on where it was.
    Broken(Error),
}

impl Answer {
    fn failed(error: Error) -> Self {
        if error.kind == Kind::Unreachable { Self::Broken(error) } else { Self::Whole(Err(error)) }
    }
}

async fn patiently(client: &Client, path: &str, mut request: GetRequest) -> Result<End> {
    let mut heard = Heard { at: timer(), generation: None, secrets: BTreeMap::new() };
    loop {
        match once(client, path, &request, &mut heard).await {
            Answer::Broken(_) if heard.at.elapsed() < AWAY => tokio::time::sleep(AGAIN).await,
            Answer::Broken(error) => return Err(error),
            Answer::Whole(Ok(End::Got(got))) => {
                let url = got.url.as_ref().map_or_else(String::new, |url| format!(" · {url}"));
                say::done(&format!("{} is there{url}", got.name));
                return Ok(End::Got(Box::new(Got { secrets: heard.secrets, ..*got })));
            }
            Answer::Whole(end) => return end,
        }
        request.resume = heard.generation;
    }
}

async fn once(client: &Client, path: &str, request: &GetRequest, heard: &mut Heard) -> Answer {
    let mut lines = match ask(client, path, request).await {
        Ok(lines) => lines,
        Err(error) => return Answer::failed(error),
    };
    loop {
        let line = lines.next().await;
        heard.at = timer();
        match line {
            Some(Ok(GetProgress::Image { name, progress })) => arrival(&mut lines, &name, progress).await,
            Some(Ok(GetProgress::Begun { generation, secrets })) => {
                (heard.generation, heard.secrets) = (Some(generation), secrets);
            }
            Some(Ok(GetProgress::Made(containers))) => return made(client, &mut lines, &containers).await,
            line => {
                if let Some(answer) = last(line) {
                    return answer;
                }
            }
        }
    }
}

/// What a line says that may be the last one. None: there are more.
fn last(line: Option<Result<GetProgress>>) -> Option<Answer> {
    match line {
        None => Some(Answer::Broken(Error::unreachable("the connection broke off before the app was there"))),
        Some(Err(error)) => Some(Answer::failed(error)),
        Some(Ok(GetProgress::Done(got))) => Some(Answer::Whole(Ok(End::Got(got)))),
        Some(Ok(GetProgress::Would(summary))) => Some(Answer::Whole(Ok(End::Would(summary)))),
        Some(Ok(GetProgress::Failed(error))) => Some(Answer::Whole(Err(error))),
        Some(Ok(GetProgress::Note(message))) => {
            say::note(&message);
            None
        }
        Some(Ok(_)) => None,
    }
}

/// Has the image of an app, and shows how it comes: its name in the cluster.
pub async fn image(client: &Client, request: &AppImageRequest) -> Result<String> {
    let mut lines = ask(client, &format!("{}:app", path::IMAGES), request).await?;
    let mut name = None;
    while let Some(line) = lines.next().await {
        match line? {
            // The last one is the answer, and was shown before if it is news.
            GetProgress::Image { progress: ImageProgress::Done { image }, .. } => name = Some(image.name),
            GetProgress::Image { name, progress } => arrival(&mut lines, &name, progress).await,
            GetProgress::Note(message) => say::note(&message),
            GetProgress::Failed(error) => return Err(error),
            _ => {}
        }
    }
    name.ok_or_else(|| Error::unreachable("the connection broke off before the image was there"))
}

async fn ask<B: serde::Serialize + Sync>(client: &Client, path: &str, request: &B) -> Result<Lines<GetProgress>> {
    let body = serde_json::to_vec(request).map_err(|error| Error::failed(error.to_string()))?;
    let headers = [("content-type", "application/json".to_owned())];
    client.lines(Method::POST, path, Some(body.into()), &headers).await
}

/// Shows how an image comes. Whether it is a pity that one does not, the manager says.
async fn arrival(lines: &mut Lines<GetProgress>, name: &str, first: ImageProgress) {
    let rest = lines.map(|line| match line? {
        GetProgress::Image { progress, .. } => Ok(progress),
        _ => Err(Error::failed("the image is not there yet, and something else was said")),
    });
    let all = stream::iter([Ok(first)]).chain(rest);
    if let Ok((image, took)) = build::watch_briefly(all, name).await {
        announce(&image, took);
    }
}

/// Shows each container until it runs, while the manager waits for all of them.
async fn made(client: &Client, lines: &mut Lines<GetProgress>, containers: &[Name]) -> Answer {
    let shown = async {
        for name in containers {
            let watch = format!("{}/{name}?watch=true", path::CONTAINERS);
            let followed =
                progress::follow(client, Awaited { name: name.as_str(), path: &watch, timeout: FOR_EVER }, progress::running)
                    .await;
            let Ok((Some(view), _)) = followed else { return };
            // Whoever comes from outside finds it by its name.
            progress::settled(client).await;
            run::announce(client, &view).await;
        }
    };
    let ended = async {
        loop {
            if let Some(answer) = last(lines.next().await) {
                return answer;
            }
        }
    };
    tokio::pin!(shown, ended);
    tokio::select! {
        () = &mut shown => ended.await,
        answer = &mut ended => {
            if matches!(answer, Answer::Whole(Ok(_))) {
                let _ = timeout(SHOWN, shown).await;
            }
            answer
        }
    }
}
