//! Handles `/v1/kv` and `/v1/txn`: the key-value store and its transactions.

use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
    request::fields::NoOtherFields,
    views::PairView,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use discovery::{Answer, Command, KeyCommand, State, TransactionError, Verb};
use http::{Method, StatusCode};
use model::{Error, Result};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Handles a request below `/v1/kv`. The whole rest of the path is the key, including any slashes.
pub async fn handle(ctx: &Context<'_>) -> Result<Reply> {
    let (call, key) = (ctx.call, ctx.call.path_after(2));
    match call.method {
        Method::GET | Method::HEAD if call.has("keys") || call.has("recurse") => {
            read(ctx, Topic::Pairs(key), |state| list_keys(ctx, state)).await
        }
        Method::GET | Method::HEAD => read(ctx, Topic::Pair(key), |state| get_key(ctx, state)).await,
        Method::PUT => write(ctx, put(ctx)?).await,
        Method::DELETE => write(ctx, delete(ctx)?).await,
        _ => Err(call.unknown_route()),
    }
}

fn missing() -> Reply {
    Reply::raw(Vec::new()).with_status(StatusCode::NOT_FOUND)
}

fn get_key(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let key = ctx.call.path_after(2);
    let Some(row) = state.pairs.get(key) else { return Ok(missing()) };
    if ctx.call.has("raw") {
        let value = STANDARD.decode(&row.value.value);
        return value.map(Reply::raw).map_err(|error| Error::failed(format!("the value of {key:?} is damaged: {error}")));
    }
    Reply::json(ctx.call, &[PairView::new(key, &row.value, row.stamp)])
}

/// Replies with all entries under a key prefix. With the `keys` parameter it lists only their names, each cut off after the next
/// `separator`.
fn list_keys(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let prefix = ctx.call.path_after(2);
    let all = state.pairs.with_prefix(prefix);
    if !ctx.call.has("keys") {
        let pairs: Vec<_> = all.map(|(key, row)| PairView::new(key, &row.value, row.stamp)).collect();
        return if pairs.is_empty() { Ok(missing()) } else { Reply::json(ctx.call, &pairs) };
    }
    let separator = ctx.call.get("separator").or(ctx.call.get("seperator")).filter(|separator| !separator.is_empty());
    let cut = |key: &'_ str| {
        let end = separator.and_then(|separator| Some(key[prefix.len()..].find(separator)? + separator.len()));
        end.map_or(key.len(), |end| prefix.len() + end)
    };
    let names: BTreeSet<_> = all.map(|(key, _)| &key[..cut(key)]).collect();
    if names.is_empty() { Ok(missing()) } else { Reply::json(ctx.call, &names) }
}

fn put(ctx: &Context<'_>) -> Result<KeyCommand> {
    let call = ctx.call;
    let key = call.path_after(2);
    if key.is_empty() {
        return Err(Error::usage("missing key name"));
    }
    let locks =
        [("acquire", Verb::Lock), ("release", Verb::Unlock)].into_iter().find_map(|(word, verb)| Some((call.get(word)?, verb)));
    let index = call.number("cas")?;
    if locks.is_some() && index.is_some() {
        return Err(Error::usage("cas cannot be combined with acquire or release"));
    }
    let (session, verb) = locks.unwrap_or(("", if index.is_some() { Verb::Cas } else { Verb::Set }));
    Ok(KeyCommand {
        verb,
        key: key.to_owned(),
        value: STANDARD.encode(&call.body),
        flags: call.number("flags")?.unwrap_or(0),
        index: index.unwrap_or(0),
        session: session.to_owned(),
    })
}

fn delete(ctx: &Context<'_>) -> Result<KeyCommand> {
    let (key, index) = (ctx.call.path_after(2), ctx.call.number("cas")?);
    let verb = match (ctx.call.has("recurse"), index) {
        (true, _) => Verb::DeleteTree,
        (false, Some(_)) => Verb::DeleteCas,
        (false, None) => Verb::Delete,
    };
    if key.is_empty() && verb != Verb::DeleteTree {
        return Err(Error::usage("missing key name"));
    }
    Ok(KeyCommand { verb, key: key.to_owned(), index: index.unwrap_or(0), ..KeyCommand::default() })
}

async fn write(ctx: &Context<'_>, command: KeyCommand) -> Result<Reply> {
    let answer = ctx.endpoint.writer.submit(Command::Key(command)).await?;
    Reply::json(ctx.call, &(answer != Answer::Written(false)))
}

/// One operation in the request body of `/v1/txn`.
#[derive(Deserialize)]
struct Part {
    kv: Option<KvOperation>,
    #[serde(flatten)]
    _other: NoOtherFields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct KvOperation {
    verb: String,
    key: String,
    value: String,
    flags: u64,
    index: u64,
    session: String,
    #[serde(flatten)]
    _other: NoOtherFields,
}

impl TryFrom<Part> for KeyCommand {
    type Error = Error;

    fn try_from(part: Part) -> Result<Self> {
        let given = part.kv.ok_or_else(|| Error::usage("Roost supports only KV operations in a transaction"))?;
        let verb = serde_json::from_value(Value::from(given.verb.as_str()));
        let verb = verb.map_err(|_| Error::usage(format!("{:?} is not a KV verb of a transaction", given.verb)))?;
        let (key, value) = (given.key, given.value);
        Ok(Self { verb, key, value, flags: given.flags, index: given.index, session: given.session })
    }
}

/// Handles `/v1/txn`, which runs several key-value operations atomically.
pub async fn transaction(ctx: &Context<'_>) -> Result<Reply> {
    if !ctx.call.is_put() {
        return Err(ctx.call.unknown_route());
    }
    let parts: Vec<Part> = ctx.call.json()?;
    let commands = parts.into_iter().map(KeyCommand::try_from).collect::<Result<_>>()?;
    match ctx.endpoint.writer.submit(Command::Transaction(commands)).await? {
        Answer::Errors(errors) => {
            let shown = |error: &TransactionError| json!({"OpIndex": error.part, "What": error.why});
            let errors: Vec<_> = errors.iter().map(shown).collect();
            Ok(Reply::json(ctx.call, &json!({"Results": null, "Errors": errors}))?.with_status(StatusCode::CONFLICT))
        }
        Answer::Pairs(pairs) => {
            let results: Vec<_> = pairs.iter().map(|pair| json!({"KV": PairView::from(pair)})).collect();
            Reply::json(ctx.call, &json!({"Results": results, "Errors": null}))
        }
        _ => Reply::json(ctx.call, &json!({"Results": [], "Errors": null})),
    }
}
