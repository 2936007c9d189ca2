//! `/v1/kv` and `/v1/txn`: keys with values.

use super::{
    Ask, Reply,
    fields::NoOtherFields,
    read::{Topic, read},
    shown::PairView,
};
use api::{Error, Result};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use discovery::{Answer, Command, KeyCommand, State, TransactionError, Verb};
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Answers what is below `/v1/kv`. The rest of the path is the key, whatever is in it.
pub async fn answer(ask: &Ask<'_>) -> Result<Reply> {
    let (call, key) = (ask.call, ask.call.rest(2));
    match call.method {
        Method::GET | Method::HEAD if call.has("keys") || call.has("recurse") => {
            read(ask, Topic::Pairs(key), |state| tree(ask, state)).await
        }
        Method::GET | Method::HEAD => read(ask, Topic::Pair(key), |state| one(ask, state)).await,
        Method::PUT => write(ask, put(ask)?).await,
        Method::DELETE => write(ask, delete(ask)?).await,
        _ => Err(call.unknown()),
    }
}

fn missing() -> Reply {
    Reply::raw(Vec::new()).with_status(StatusCode::NOT_FOUND)
}

fn one(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let key = ask.call.rest(2);
    let Some(row) = state.pairs.get(key) else { return Ok(missing()) };
    if ask.call.has("raw") {
        let value = STANDARD.decode(&row.value.value);
        return value.map(Reply::raw).map_err(|error| Error::failed(format!("the value of {key:?} is damaged: {error}")));
    }
    Reply::json(ask.call, &[PairView::of(key, &row.value, row.stamp)])
}

/// Everything below a key: pairs, or only names, up to the next separator.
fn tree(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let prefix = ask.call.rest(2);
    let all = state.pairs.below(prefix);
    if !ask.call.has("keys") {
        let pairs: Vec<_> = all.map(|(key, row)| PairView::of(key, &row.value, row.stamp)).collect();
        return if pairs.is_empty() { Ok(missing()) } else { Reply::json(ask.call, &pairs) };
    }
    let separator = ask.call.get("separator").or(ask.call.get("seperator")).filter(|separator| !separator.is_empty());
    let cut = |key: &'_ str| {
        let end = separator.and_then(|separator| Some(key[prefix.len()..].find(separator)? + separator.len()));
        end.map_or(key.len(), |end| prefix.len() + end)
    };
    let names: BTreeSet<_> = all.map(|(key, _)| &key[..cut(key)]).collect();
    if names.is_empty() { Ok(missing()) } else { Reply::json(ask.call, &names) }
}

fn put(ask: &Ask<'_>) -> Result<KeyCommand> {
    let call = ask.call;
    let key = call.rest(2);
    if key.is_empty() {
        return Err(Error::usage("missing key name"));
    }
    let locks =
        [("acquire", Verb::Lock), ("release", Verb::Unlock)].into_iter().find_map(|(word, verb)| Some((call.get(word)?, verb)));
    let index = call.number("cas")?;
    if locks.is_some() && index.is_some() {
        return Err(Error::usage("cas goes with neither acquire nor release"));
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

fn delete(ask: &Ask<'_>) -> Result<KeyCommand> {
    let (key, index) = (ask.call.rest(2), ask.call.number("cas")?);
    let verb = match (ask.call.has("recurse"), index) {
        (true, _) => Verb::DeleteTree,
        (false, Some(_)) => Verb::DeleteCas,
        (false, None) => Verb::Delete,
    };
    if key.is_empty() && verb != Verb::DeleteTree {
        return Err(Error::usage("missing key name"));
    }
    Ok(KeyCommand { verb, key: key.to_owned(), index: index.unwrap_or(0), ..KeyCommand::default() })
}

async fn write(ask: &Ask<'_>, wish: KeyCommand) -> Result<Reply> {
    let answer = ask.endpoint.writer.submit(Command::Key(wish)).await?;
    Reply::json(ask.call, &(answer != Answer::Written(false)))
}

/// A part of a transaction.
#[derive(Deserialize)]
struct Part {
    kv: Option<GivenPair>,
    #[serde(flatten)]
    _other: NoOtherFields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GivenPair {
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
        let given = part.kv.ok_or_else(|| Error::usage("transactions are about keys only here: each part is a KV"))?;
        let verb = serde_json::from_value(Value::from(given.verb.as_str()));
        let verb = verb.map_err(|_| Error::usage(format!("{:?} is nothing that a transaction can do to a key", given.verb)))?;
        let (key, value) = (given.key, given.value);
        Ok(Self { verb, key, value, flags: given.flags, index: given.index, session: given.session })
    }
}

/// Several things done to keys: all or none.
pub async fn transaction(ask: &Ask<'_>) -> Result<Reply> {
    if !ask.call.is_put() {
        return Err(ask.call.unknown());
    }
    let parts: Vec<Part> = ask.call.json()?;
    let wishes = parts.into_iter().map(KeyCommand::try_from).collect::<Result<_>>()?;
    match ask.endpoint.writer.submit(Command::Transaction(wishes)).await? {
        Answer::Errors(errors) => {
            let shown = |error: &TransactionError| json!({"OpIndex": error.part, "What": error.why});
            let errors: Vec<_> = errors.iter().map(shown).collect();
            Ok(Reply::json(ask.call, &json!({"Results": null, "Errors": errors}))?.with_status(StatusCode::CONFLICT))
        }
        Answer::Pairs(pairs) => {
            let results: Vec<_> = pairs.iter().map(|pair| json!({"KV": PairView::from(pair)})).collect();
            Reply::json(ask.call, &json!({"Results": results, "Errors": null}))
        }
        _ => Reply::json(ask.call, &json!({"Results": [], "Errors": null})),
    }
}
