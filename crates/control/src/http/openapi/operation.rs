//! One operation of the API: what the table says about it, and how OpenAPI says it.

use super::schemas::{Type, parameters};
use api::{path, stream};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const TAR: &str = "application/x-tar";

/// What the body of a request is, and whether it may be left out.
#[derive(Clone, Copy)]
enum Body {
    Json(Type),
    Optional(Type),
    Tar,
}

/// What comes back when it is not an error.
#[derive(Clone, Copy)]
enum ResponseBody {
    Json(Type),
    Tar,
    Bytes,
    Text,
    /// The connection goes on as frames of [`stream`].
    Upgrade,
}

/// A row of the table.
pub struct Operation {
    pub method: &'static str,
    pub path: &'static str,
    pub id: &'static str,
    summary: &'static str,
    query: Option<Type>,
    body: Option<Body>,
    answer: Option<ResponseBody>,
    /// Instead of the answer, or when the query asks for it: NDJSON with such lines.
    lines: Option<Type>,
    is_deprecated: bool,
}

const fn operation(method: &'static str, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation { method, path, id, summary, query: None, body: None, answer: None, lines: None, is_deprecated: false }
}

macro_rules! methods {
    ($($method:ident)*) => {$(
        #[doc = concat!("An operation of the method `", stringify!($method), "`.")]
        pub const fn $method(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
            operation(stringify!($method), path, id, summary)
        }
    )*};
}
methods!(get post put patch delete);

const fn type_of<T: JsonSchema>() -> Type {
    Type { schema: SchemaGenerator::subschema_for::<T>, inline: T::json_schema }
}

impl Operation {
    /// The query's fields.
    pub const fn query<T: JsonSchema>(self) -> Self {
        Self { query: Some(type_of::<T>()), ..self }
    }
    /// A body of JSON.
    pub const fn takes<T: JsonSchema>(self) -> Self {
        Self { body: Some(Body::Json(type_of::<T>())), ..self }
    }
    /// A body of JSON, or none.
    pub const fn may_take<T: JsonSchema>(self) -> Self {
        Self { body: Some(Body::Optional(type_of::<T>())), ..self }
    }
    /// A body that is an archive.
    pub const fn takes_tar(self) -> Self {
        Self { body: Some(Body::Tar), ..self }
    }
    /// An answer of JSON.
    pub const fn answers<T: JsonSchema>(self) -> Self {
        Self { answer: Some(ResponseBody::Json(type_of::<T>())), ..self }
    }
    /// An answer that is an archive.
    pub const fn answers_tar(self) -> Self {
        Self { answer: Some(ResponseBody::Tar), ..self }
    }
    /// An answer that is a file.
    pub const fn answers_bytes(self) -> Self {
        Self { answer: Some(ResponseBody::Bytes), ..self }
    }
    /// An answer of text, in the format of Prometheus.
    pub const fn answers_text(self) -> Self {
        Self { answer: Some(ResponseBody::Text), ..self }
    }
    /// An answer of lines, each JSON.
    pub const fn lines<T: JsonSchema>(self) -> Self {
        Self { lines: Some(type_of::<T>()), ..self }
    }
    /// An answer of JSON or, when watched, a line of the same whenever it has changed.
    pub const fn watched<T: JsonSchema>(self) -> Self {
        self.query::<super::super::watch::WatchQuery>().answers::<T>().lines::<T>()
    }
    /// An answer that is a list, or a page of it, and can be watched.
    pub const fn listed<T: JsonSchema>(self) -> Self {
        self.query::<super::super::list::ListQuery>().answers::<Vec<T>>().lines::<Vec<T>>()
    }
    /// No answer but a stream of frames.
    pub const fn upgrades(self) -> Self {
        Self { answer: Some(ResponseBody::Upgrade), ..self }
    }

    /// Marks an operation that new clients should not use.
    pub const fn deprecated(self) -> Self {
        Self { is_deprecated: true, ..self }
    }

    /// As an Operation Object, with what the braces in its path stand for and what an error looks like.
    pub fn describe(&self, generator: &mut SchemaGenerator, path_parameters: Vec<Value>, error: &Schema) -> Value {
        let query = self.query.map(|query| parameters(&(query.inline)(generator))).unwrap_or_default();
        let upgrade = matches!(self.answer, Some(ResponseBody::Upgrade)).then(|| {
            let description = "What the connection goes on as; beside `Connection: Upgrade`.";
            let schema = json!({"type": "string", "default": stream::PROTOCOL});
            json!({"name": "Upgrade", "in": "header", "required": true, "description": description, "schema": schema})
        });
        let mut out = json!({
            "operationId": self.id,
            "tags": [self.tag()],
            "summary": self.summary,
            "parameters": path_parameters.into_iter().chain(query).chain(upgrade).collect::<Vec<_>>(),
            "responses": self.responses(generator, error),
        });
        if self.is_deprecated {
            out["deprecated"] = true.into();
        }
        if let Some(body) = self.body {
            let (required, (media, content)) = match body {
                Body::Json(body) => (true, json_of(body, generator)),
                Body::Optional(body) => (false, json_of(body, generator)),
                Body::Tar => (true, archive()),
            };
            out["requestBody"] = json!({"required": required, "content": {(media): content}});
        }
        // Who joins has no certificate yet: the token stands for it.
        if self.path == path::JOIN {
            out["security"] = json!([]);
        } else {
            out["x-roost-verb"] = crate::access::route(&self.method.to_ascii_uppercase(), self.path).0.word().into();
        }
        out
    }

    fn responses(&self, generator: &mut SchemaGenerator, error: &Schema) -> Value {
        let answer = self.answer.and_then(|answer| match answer {
            ResponseBody::Json(answer) => Some(json_of(answer, generator)),
            ResponseBody::Tar => Some(archive()),
            ResponseBody::Bytes => Some(("application/octet-stream", json!({}))),
            ResponseBody::Text => Some(("text/plain", json!({"schema": {"type": "string"}}))),
            ResponseBody::Upgrade => None,
        });
        let lines = self.lines.map(|line| (NDJSON, json_of(line, generator).1));
        let description = match (&answer, &lines) {
            (Some(_), None) => "The answer.",
            (Some(_), Some(_)) => "The answer or, depending on the request, lines of JSON; their schema is that of a line.",
            (None, Some(_)) => "Lines of JSON; the schema is that of a line.",
            (None, None) => "Frames follow.",
        };
        let status = if answer.is_none() && lines.is_none() { "101" } else { "200" };
        let content: Map<String, Value> =
            answer.into_iter().chain(lines).map(|(media, content)| (media.to_owned(), content)).collect();
        let mut good = json!({ "description": description });
        if !content.is_empty() {
            good["content"] = content.into();
        }
        let bad = json!({"description": "An error; its kind decides the status.", "content": {(JSON): {"schema": error}}});
        json!({(status): good, "default": bad})
    }

    /// Operations on the same noun stand together.
    fn tag(&self) -> &'static str {
        let noun = self.path.strip_prefix("/v1/").and_then(|rest| rest.split(['/', ':']).next()).unwrap_or_default();
        match noun {
            "servers" | "tokens" | "join" => "servers",
            "containers" | "stats" => "containers",
            "jobs" => "jobs",
            "images" => "images",
            "agent" => "agents",
            _ => "cluster",
        }
    }
}

/// Generators leave out an operation whose body has no schema.
fn archive() -> (&'static str, Value) {
    (TAR, json!({"schema": {"type": "string", "format": "binary"}}))
}

fn json_of(of: Type, generator: &mut SchemaGenerator) -> (&'static str, Value) {
    (JSON, json!({"schema": (of.schema)(generator)}))
}

/// What the last braces of a path's beginning stand for.
pub struct PathParameter {
    prefix: &'static str,
    description: &'static str,
    value_type: Type,
}

impl PathParameter {
    /// In paths that begin so, a `T`.
    pub const fn new<T: JsonSchema>(prefix: &'static str, description: &'static str) -> Self {
        Self { prefix, description, value_type: type_of::<T>() }
    }

    /// Does this path have it?
    pub fn is_in(&self, path: &str) -> bool {
        path.strip_prefix(self.prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// As a Parameter Object.
    pub fn describe(&self, generator: &mut SchemaGenerator) -> Value {
        let name = self.prefix.rsplit(['{', '}']).nth(1).unwrap_or_default();
        let schema = (self.value_type.schema)(generator);
        json!({"name": name, "in": "path", "required": true, "description": self.description, "schema": schema})
    }
}
