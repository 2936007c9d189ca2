//! Submits the forms of the web console.

use super::{
    caller::{Api, Caller, Request},
    planting::mark,
};

/// The heading of a preview that the manager has accepted.
const ACCEPTED: &str = "Preview: nothing has been changed";

/// Returns a preview of every action: for each form among `pages`, and for the planted object that the action's id names.
pub fn previews(project: &str, pages: &[Request]) -> Vec<Request> {
    let linked = pages.iter().filter(|page| page.path.starts_with("/do/")).map(|page| page.path.replace(&mark(project), "@"));
    let named = console::action_ids().map(|id| format!("/do/{id}?name=@-{}&project={project}", id.split('-').next().unwrap()));
    linked.chain(named).map(|path| Request { body: String::new(), ..Api::Console.request("POST", path) }).collect()
}

/// Returns the actions whose previews the manager accepts from a caller.
pub fn accepted(caller: &Caller, previews: &[Request]) -> Vec<&'static str> {
    let is_accepted = |request: &&Request| caller.send(&request.naming(&mark(caller.project))).1.contains(ACCEPTED);
    let paths = Vec::from_iter(previews.iter().filter(is_accepted).map(|request| &request.path));
    console::action_ids().filter(|id| paths.iter().any(|path| path.starts_with(&format!("/do/{id}?")))).collect()
}

/// Returns what a browser posts for a preview, after the user has filled in the required fields of a page's form.
pub fn filled(html: &str) -> String {
    let form = between(html, "<form id=\"action\"", "</form>").unwrap_or_default();
    let mut body = form_urlencoded::Serializer::new(String::new());
    for (start, _) in form.match_indices('<') {
        let (tag, rest) = form[start..].split_once('>').unwrap();
        let Some(name) = between(tag, " name=\"", "\"").filter(|_| !tag.starts_with("<button")) else { continue };
        let value = if tag.starts_with("<textarea") {
            between(rest, "\n", "</textarea>")
        } else if tag.starts_with("<select") {
            let options = Vec::from_iter(rest.split("</select>").next().unwrap().split("<option").skip(1));
            let chosen = options.iter().find(|option| option.contains("\" selected>")).or(options.first());
            chosen.and_then(|option| between(option, " value=\"", "\""))
        } else if tag.contains("\"checkbox\"") && !tag.ends_with(" checked") {
            continue;
        } else {
            between(tag, " value=\"", "\"")
        };
        let value = match (value.unwrap_or_default(), name) {
            ("", "image") => "tiny",
            ("", _) if tag.contains("\"number\"") => "2",
            ("", _) if tag.contains(" required") => "new",
            (value, _) => value,
        };
        body.append_pair(name, &unescaped(value));
    }
    body.append_pair("intent", "preview").finish()
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

fn unescaped(value: &str) -> String {
    let replace = |text: String, c: char| text.replace(&format!("&#{};", u32::from(c)), &c.to_string());
    "<>\"'&".chars().fold(value.to_owned(), replace)
}
