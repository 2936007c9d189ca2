//! Pulls, pushes and logins. Credentials travel only in the bodies of Roost's requests, which are neither logged nor stored.

use super::{
    all, check_platform, names,
    progress::{PULLING, Reporter, no_result, respond},
};
use crate::{
    call::Call,
    reply::{self, Reply},
};
use api::{
    Error, Reason, Result,
    image::ImageProgress,
    legacy_messages, path,
    view::{PullRequest, PushRequest},
};
use dockermap::image::{
    auth,
    progress::status,
    reference::{self, repository, split_tag},
};
use serde_json::{Value, json};

const AUTH_HEADER: &str = "x-registry-auth";

/// Adapts a registry's error to Docker's clients, which expect the status 404 for a missing image and have no `--insecure`.
fn explain(error: Error) -> Error {
    let reason = error.reason.or_else(|| legacy_messages::registry_reason(&error));
    if matches!(reason, Some(Reason::NotInRegistry | Reason::NoImage)) {
        return Error::not_found(format!("{}: manifest unknown", error.message));
    }
    let denied = error.part.as_ref().and_then(|part| part.denied.clone()).or_else(|| legacy_messages::denied_access(&error));
    if let Some(denied) = denied {
        return Error { message: denied.describe("docker"), ..error };
    }
    if reason == Some(Reason::InsecureRegistry) {
        error.hint("an administrator allows that with: roost registry add <registry> --insecure")
    } else {
        error
    }
}

/// Pulls an image, or every tag of a repository if the request names none.
pub async fn pull(call: &Call, image: &str, reporter: &Reporter) -> Result<()> {
    let name = reference::join(image, call.text("tag"))?;
    let request = PullRequest { login: auth::login(call.header(AUTH_HEADER))?, ..PullRequest::new(&name) };
    if call.text("tag").is_some() || repository(image) != image {
        return pull_one(call, request, reporter).await;
    }
    let tags: Vec<String> = call.client().post(&format!("{}:tags", path::IMAGES), &request).await.map_err(explain)?;
    for tag in tags {
        pull_one(call, PullRequest { image: reference::join(image, Some(&tag))?, ..request.clone() }, reporter).await?;
    }
    Ok(())
}

async fn pull_one(call: &Call, request: PullRequest, reporter: &Reporter) -> Result<()> {
    let (client, name) = (call.client(), request.image.clone());
    let before = all(client).await?.named(&name).map(|(image, _)| image.record.digest.clone());
    let pull = |image| async move {
        let lines = client.post_lines(&format!("{}:pull", path::IMAGES), &PullRequest { image, ..request }).await?;
        reporter.image(lines, PULLING).await.map_err(explain)
    };
    let image = names::assign(client, std::slice::from_ref(&name), Box::new(|name| Box::pin(pull(name)))).await?;
    reporter.send(status(&format!("Digest: {}", image.target()))).await?;
    // Clients take these words as the sign of success.
    let outcome = if before == Some(image.digest) { "Image is up to date" } else { "Downloaded newer image" };
    reporter.send(status(&format!("Status: {outcome} for {name}"))).await
}

pub async fn push(call: Call) -> Reply {
    respond(call, |call, reporter| Box::pin(push_tags(call, reporter))).await
}

async fn push_tags(call: Call, reporter: Reporter) -> Result<()> {
    let (images, wanted) = (all(call.client()).await?, reference::new_tag(&call.target, call.text("tag"))?);
    let mut names = images.tags_of(repository(&wanted));
    names.retain(|name| name.shown == wanted || call.text("tag").is_none() && repository(&call.target) == call.target);
    if names.is_empty() {
        return Err(Error::not_found(format!("An image does not exist locally with the tag: {wanted}")));
    }
    let login = auth::login(call.header(AUTH_HEADER))?;
    for name in names {
        check_platform(&call, &name.record)?;
        let request = PushRequest {
            image: name.record.name.clone(),
            to: name.shown.clone(),
            login: login.clone(),
            ..PushRequest::default()
        };
        let lines = call.client().post_lines(&format!("{}:push", path::IMAGES), &request).await?;
        let (repository, tag) = split_tag(&name.shown);
        reporter.send(status(&format!("The push refers to repository [{}]", reference::qualified(repository)))).await?;
        let ImageProgress::Pushed { digest } = reporter.follow(lines, Some(["Pushing", "Pushed"])).await.map_err(explain)? else {
            return Err(no_result());
        };
        reporter.send(status(&format!("{tag}: digest: {digest} size: 0"))).await?;
        reporter.send(json!({"progressDetail": {}, "aux": {"Tag": tag, "Digest": digest, "Size": 0}})).await?;
    }
    Ok(())
}

pub async fn login(call: Call) -> Reply {
    let request = auth::login_request(&call.decode::<Value>().await?.value)?;
    call.client().post::<_, ()>(&format!("{}/login", path::REGISTRY), &request).await.map_err(explain)?;
    reply::ok(&json!({"Status": "Login Succeeded", "IdentityToken": ""}))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::error::{DeniedAccess, RequestPart};

    #[test]
    fn a_refusal_names_dockers_login_for_an_agent_of_any_release() {
        let sentence = |client: &str| {
            format!("registry r denies access to a:1: it does not exist there, or needs a login ({client} login); it says: quota")
        };
        let denied = DeniedAccess { registry: "r".to_owned(), image: Some("a:1".to_owned()), said: Some("quota".to_owned()) };
        let coded = Error::failed("other words").with_part(RequestPart { denied: Some(denied), ..RequestPart::default() });
        for error in [coded, Error::failed(sentence("roost"))] {
            assert_eq!(explain(error).message, sentence("docker"));
        }
    }

    #[test]
    fn an_error_is_adapted_by_its_reason_or_by_an_older_agents_sentence() {
        for missing in [Error::failed("gone").with_reason(Reason::NotInRegistry), Error::failed("no image a:1 in registry r")] {
            assert_eq!(explain(missing.clone()), Error::not_found(format!("{missing}: manifest unknown")));
        }
        for insecure in [Error::failed("no TLS").with_reason(Reason::InsecureRegistry), Error::failed("use --insecure")] {
            assert!(explain(insecure).hint.is_some());
        }
        assert_eq!(explain(Error::failed("r does not answer")), Error::failed("r does not answer"));
    }
}
