//! Splits the positional arguments of `run` and `create` into the container's name, its image and its command.

use crate::{
    command::{
        image,
        run::create_flags::{CreateFlags, PullArg},
    },
    docker::{self, Form, SplitArgs, UnknownFlag},
};
use api::{
    Error, Kind, Name, Result,
    image::{ImageRecord, normalise},
    path,
    view::ServerView,
};
use clap::Args;
use dockermap::container::generate_name;
use wire::client::Client;

/// The positional arguments of `run` and `create`, and `--name`.
#[derive(Args, Clone)]
pub struct PositionalArgs {
    /// An optional name, the image, and an optional command with its arguments
    #[arg(required = true, value_name = "NAME IMAGE COMMAND")]
    pub words: Vec<String>,
    /// Name of the container, instead of giving it before the image (default: generated)
    #[arg(long, value_name = "[SERVER:]NAME")]
    pub name: Option<String>,
    /// The flags as typed. They are needed to parse the line again if more flags follow the image.
    #[arg(skip)]
    pub flags: Vec<String>,
}

/// The positional arguments, resolved into name, image and command.
pub struct Positionals {
    /// The container's name, as `[server:]name`.
    pub name: String,
    /// The image name, as typed.
    pub image: String,
    /// The program and its arguments. Empty to use the image's command.
    pub command: Vec<String>,
    /// The flags that followed the image.
    pub flags: Vec<String>,
}

impl PositionalArgs {
    /// Resolves the positional arguments into name, image and command. `verb` is `run` or `create`; its flags may follow the
    /// image if a container name precedes the image.
    pub async fn resolve(&self, client: &Client, verb: &str, dry_run: bool, making: &CreateFlags) -> Result<Positionals> {
        let mut words = self.words.iter().cloned();
        let first = words.next().unwrap_or_default();
        let rest: Vec<String> = words.collect();
        let command = &crate::subcommand_definition(verb).unwrap_or_default();
        if self.name.is_none() && names_a_server(client, &first).await? {
            return parse_with_server(first, &rest, command);
        }
        // A misspelt flag after the second word suggests `name image`, because flags can follow the image only in that form.
        let slip = rest.get(1).is_some_and(|word| docker::is_mistyped_flag(word, command));
        let form = match &self.name {
            Some(_) => Form::Image,
            // In `run nginx nginx`, `name image` and `image command` both run the image's own program, so treat the first word as
            // the name.
            None if is_name_repeated(&first, &rest, command) => Form::Named,
            None => {
                let unasked = if making.pull == Some(PullArg::Never) {
                    Some(Form::Image)
                } else {
                    (dry_run || slip).then_some(Form::Named)
                };
                detect_form(client, &first, rest.first().map(String::as_str), unasked).await?
            }
        };
        if form != Form::Named {
            let command = rest.strip_prefix(&["--".to_owned()]).map_or(rest.clone(), <[String]>::to_vec);
            let name = self.name.clone().unwrap_or_else(|| generate_name(&first, &base::env::random_bytes::<2>()));
            return Ok(Positionals { name, image: first, command, flags: Vec::new() });
        }
        let SplitArgs { flags, words } = split_after_image(&rest[1..], command);
        Ok(Positionals { name: first, image: rest[0].clone(), command: words, flags })
    }
}

/// Splits the words after the image of a named container into flags and the command. A misspelt flag counts as a flag.
fn split_after_image(words: &[String], command: &clap::Command) -> SplitArgs {
    let line = docker::split(words, command, UnknownFlag::AsPositional);
    if line.words.first().is_some_and(|word| docker::is_mistyped_flag(word, command)) {
        docker::split(words, command, UnknownFlag::AsFlag)
    } else {
        line
    }
}

/// Whether a word is `server:name` and not `image:tag`. It counts as an image if the cluster has that image, or if the tag looks
/// like `7` or `latest`.
async fn names_a_server(client: &Client, word: &str) -> Result<bool> {
    let is_name = |name: &str| name.starts_with(|c: char| c.is_ascii_alphabetic()) && name != "latest";
    Ok(word.split_once(':').is_some_and(|(_, name)| is_name(name))
        && may_be_container_name(client, word).await?
        && !is_image(client, word).await?)
}

/// Parses `server:name [flags] image [flags] [command]`.
fn parse_with_server(name: String, rest: &[String], command: &clap::Command) -> Result<Positionals> {
    let before = docker::split(rest, command, UnknownFlag::AsFlag);
    let Some((image, behind)) = before.words.split_first() else {
        let error = Error::usage(format!("IMAGE is missing: {name} names a container on a server"));
        return Err(error.hint(format!("if it is an image, pull it first: roost image pull {name}")));
    };
    let SplitArgs { flags, words } = split_after_image(behind, command);
    Ok(Positionals { name, image: image.clone(), command: words, flags: [before.flags.clone(), flags].concat() })
}

/// Whether the first two words are the same valid container name, and only flags follow.
fn is_name_repeated(first: &str, rest: &[String], command: &clap::Command) -> bool {
    let Some((image, behind)) = rest.split_first() else { return false };
    image == first
        && Name::parse("container", first).is_ok()
        && docker::split(behind, command, UnknownFlag::AsPositional).words.is_empty()
}

/// Decides whether the first or the second word is the image. If the cluster has an image of neither name, returns `fallback`
/// when that is set, and otherwise tries to pull each word as an image.
async fn detect_form(client: &Client, first: &str, second: Option<&str>, fallback: Option<Form>) -> Result<Form> {
    let Some(second) = second else { return Ok(Form::Image) };
    let known = [is_image(client, first).await? || !may_be_container_name(client, first).await?, is_image(client, second).await?];
    Ok(match docker::guess_form(first, Some(second), known) {
        Form::Ambiguous => match fallback {
            Some(form) => form,
            None => detect_form_by_pulling(client, first, second).await?,
        },
        form => form,
    })
}

/// Tries to fetch the first word as an image, then the second, and returns the form that worked.
async fn detect_form_by_pulling(client: &Client, first: &str, second: &str) -> Result<Form> {
    let no = |image: &str| Error::not_found(format!("no image {image} in this cluster"));
    if image::fetch_missing(client, first, None, no(first)).await.is_ok() {
        return Ok(Form::Image);
    }
    let neither = |mut error: Error| {
        error.details.push(format!("and {first} is not an image either, if that was meant to be one"));
        error
    };
    image::fetch_missing(client, second, None, no(second)).await.map(|()| Form::Named).map_err(neither)
}

/// Whether a word can be a container's name. If it has a colon, the part before it must be a server of the cluster.
async fn may_be_container_name(client: &Client, text: &str) -> Result<bool> {
    let Some((server, _)) = text.split_once(':') else { return Ok(true) };
    let Ok(server) = Name::parse("server", server) else { return Ok(false) };
    optional(client.get::<ServerView>(&format!("{}/{server}", path::SERVERS)).await).map(|server| server.is_some())
}

/// Whether an image of the cluster has this name.
async fn is_image(client: &Client, text: &str) -> Result<bool> {
    let Ok(name) = normalise(text) else { return Ok(false) };
    let image: Option<ImageRecord> = optional(client.get(&format!("{}/{}", path::IMAGES, path::segment(text))).await)?;
    // The manager may return an image with another name. Accept that only if `text` is a prefix of its digest.
    let is_id = |image: &ImageRecord| image.digest.trim_start_matches("sha256:").starts_with(text.trim_start_matches("sha256:"));
    Ok(image.is_some_and(|image| image.name == name || is_id(&image)))
}

fn optional<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Ok(one) => Ok(Some(one)),
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::Usage) => Ok(None),
        Err(error) => Err(error),
    }
}
