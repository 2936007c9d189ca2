//! What the actions on jobs, containers and servers share. `noun` is `job`, `container` or `server`.

use crate::action::{Change, Prompt};
use crate::context::{Context, segment};
use api::{Result, view::JobView};
use futures_util::future::BoxFuture;

/// Defines an action without fields, which posts to `/v1/<noun>s/<name>/<verb>`.
macro_rules! verb {
    ($noun:literal, $verb:literal, $label:literal, $explanation:literal) => {
        $crate::action::Action {
            id: concat!($noun, "-", $verb),
            label: $label,
            route: concat!("POST /v1/", $noun, "s/x/", $verb),
            is_dangerous: false,
            prompt: |cx| forms::ready(forms::prompt(cx, $noun, $label, $explanation)),
            plan: |cx| forms::ready(forms::post(cx, $noun, $verb)),
        }
    };
}
pub(super) use verb;

/// Returns the result of a handler that does not call the API.
pub fn ready<T: Send + 'static>(result: Result<T>) -> BoxFuture<'static, Result<T>> {
    Box::pin(std::future::ready(result))
}

/// Returns the API path of the page's subject.
pub fn subject_path(cx: &Context, noun: &str) -> Result<String> {
    Ok(format!("/v1/{noun}s/{}", segment(cx.required("name")?)))
}

/// Reads the job that the page is about, without its instances.
pub async fn job(cx: &Context) -> Result<JobView> {
    cx.get(&format!("{}?last_slot=0", subject_path(cx, "job")?)).await
}

pub fn prompt(cx: &Context, noun: &str, label: &str, explanation: &str) -> Result<Prompt> {
    let name = cx.required("name")?;
    let back = cx.href(&format!("/{noun}"), &[("name", name)]);
    Ok(Prompt { title: format!("{label} {name}"), explanation: explanation.to_owned(), back, ..Prompt::default() })
}

/// Returns a prompt at which the user must type the subject's name.
pub fn confirm(cx: &Context, noun: &str, label: &str, explanation: &str) -> Result<Prompt> {
    Ok(Prompt { confirmation: Some(cx.value("name").to_owned()), ..prompt(cx, noun, label, explanation)? })
}

/// Returns a request without a body, after which the subject's page opens.
pub fn post(cx: &Context, noun: &str, verb: &str) -> Result<Change> {
    let name = cx.required("name")?;
    let words = [noun, verb, name];
    let command = if noun == "container" { &words[1..] } else { &words[..] };
    let next = Some(cx.href(&format!("/{noun}"), &[("name", name)]));
    Ok(Change { next, ..Change::new("POST", format!("{}/{verb}", subject_path(cx, noun)?), command) })
}

/// The value of `dry_run` for the routes that read it from the body and ignore the query parameter.
pub fn is_dry_run(cx: &Context) -> bool {
    cx.posted.get("intent").is_none_or(|intent| intent != "run")
}
