//! Defines one API operation and renders it as an OpenAPI Operation Object.

use super::schemas::{self, Type, parameters};
use api::{path, stream};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const TAR: &str = "application/x-tar";

/// The format of a request body, and whether it is optional.
#[derive(Clone, Copy)]
enum Body {
    Json(Type),
    Optional(Type),
    Tar,
    Bytes,
}

/// The format of a successful response.
#[derive(Clone, Copy)]
enum ResponseBody {
    Json(Type),
    Tar,
    /// Binary data of this media type.
    Bytes(&'static str),
    Text,
    /// The connection is upgraded and then carries frames of [`stream`].
    Upgrade,
}

/// One API operation: a row of the table of operations.
pub struct Operation {
    pub method: &'static str,
    pub path: &'static str,
    pub id: &'static str,
    summary: &'static str,
    query: Option<Type>,
    more_query: Option<Type>,
    body: Option<Body>,
    answer: Option<ResponseBody>,
    /// The type of each line of an NDJSON response. The operation either always sends NDJSON instead of `answer`, or does so when
    /// the query requests it.
    lines: Option<Type>,
    is_deprecated: bool,
    is_read_only: bool,
}

const fn operation(method: &'static str, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation {
        method,
        path,
        id,
        summary,
        query: None,
        more_query: None,
        body: None,
        answer: None,
        lines: None,
        is_deprecated: false,
        is_read_only: false,
    }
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
    /// Declares the fields of `T` as the query parameters.
    pub const fn query<T: JsonSchema>(self) -> Self {
        Self { query: Some(type_of::<T>()), ..self }
    }
    /// Declares the fields of `T` as further query parameters, beside those of a list or watch.
    pub const fn more_query<T: JsonSchema>(self) -> Self {
        Self { more_query: Some(type_of::<T>()), ..self }
    }
    /// Declares a required JSON request body.
    pub const fn request_body<T: JsonSchema>(self) -> Self {
        Self { body: Some(Body::Json(type_of::<T>())), ..self }
    }
    /// Declares an optional JSON request body.
    pub const fn may_take<T: JsonSchema>(self) -> Self {
        Self { body: Some(Body::Optional(type_of::<T>())), ..self }
    }
    /// Declares a tar archive as the request body.
    pub const fn takes_tar(self) -> Self {
        Self { body: Some(Body::Tar), ..self }
    }
    /// Declares a stream of bytes as the request body.
    pub const fn takes_bytes(self) -> Self {
        Self { body: Some(Body::Bytes), ..self }
    }
    /// Declares a JSON response.
    pub const fn json_response<T: JsonSchema>(self) -> Self {
        Self { answer: Some(ResponseBody::Json(type_of::<T>())), ..self }
    }
    /// Declares a tar archive as the response.
    pub const fn answers_tar(self) -> Self {
        Self { answer: Some(ResponseBody::Tar), ..self }
    }
    /// Declares a binary response.
    pub const fn answers_bytes(self) -> Self {
        self.answers_media_type("application/octet-stream")
    }
    /// Declares a binary response that has a media type of its own.
    pub const fn answers_media_type(self, media_type: &'static str) -> Self {
        Self { answer: Some(ResponseBody::Bytes(media_type)), ..self }
    }
    /// Declares a response in the Prometheus text format.
    pub const fn answers_text(self) -> Self {
        Self { answer: Some(ResponseBody::Text), ..self }
    }
    /// Declares an NDJSON response with one `T` per line.
    pub const fn lines<T: JsonSchema>(self) -> Self {
        Self { lines: Some(type_of::<T>()), ..self }
    }
    /// Declares a JSON response that can be watched. A watch sends one line whenever the value changes.
    pub const fn watch_response<T: JsonSchema>(self) -> Self {
        self.query::<super::super::watch::WatchQuery>().json_response::<T>().lines::<T>()
    }
    /// Declares a list response that can be paginated and watched.
    pub const fn list_response<T: JsonSchema>(self) -> Self {
        self.query::<super::super::list::ListQuery>().json_response::<Vec<T>>().lines::<Vec<T>>()
    }
    /// Declares that the connection is upgraded to a stream of frames.
    pub const fn upgrades(self) -> Self {
        Self { answer: Some(ResponseBody::Upgrade), ..self }
    }

    /// Marks an operation that new clients should not use.
    pub const fn deprecated(self) -> Self {
        Self { is_deprecated: true, ..self }
    }

    /// Marks a `POST` that changes nothing.
    pub const fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// Whether the operation is marked as read-only, or has `dry_run` among its query parameters.
    pub fn accepts_dry_run(&self) -> bool {
        let has_field = |query: &Type| {
            (query.inline)(&mut schemas::generator()).get("properties").is_some_and(|fields| fields.get("dry_run").is_some())
        };
        self.is_read_only || self.query.iter().chain(&self.more_query).any(has_field)
    }

    /// Renders the OpenAPI Operation Object, given its path parameters and the schema of errors.
    pub fn describe(&self, generator: &mut SchemaGenerator, path_parameters: Vec<Value>, error: &Schema) -> Value {
        let query: Vec<_> =
            self.query.iter().chain(&self.more_query).flat_map(|query| parameters(&(query.inline)(generator))).collect();
        let upgrade = matches!(self.answer, Some(ResponseBody::Upgrade)).then(|| {
            let description = "The protocol to switch to. Send it with `Connection: Upgrade`.";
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
                Body::Bytes => (true, ("application/octet-stream", archive().1)),
            };
            out["requestBody"] = json!({"required": required, "content": {(media): content}});
        }
        // A joining server has no certificate yet, and authenticates with its join token instead.
        if [path::JOIN, path::JOIN_RENEW].contains(&self.path) || admit::access::is_open_path(self.path) {
            out["security"] = json!([]);
        } else {
            let route = admit::access::route(&self.method.to_ascii_uppercase(), self.path);
            out["x-roost-verb"] = route.verb.word().into();
            out["x-roost-per-project"] = route.per_project.into();
        }
        out
    }

    fn responses(&self, generator: &mut SchemaGenerator, error: &Schema) -> Value {
        let answer = self.answer.and_then(|answer| match answer {
            ResponseBody::Json(answer) => Some(json_of(answer, generator)),
            ResponseBody::Tar => Some(archive()),
            ResponseBody::Bytes(media_type) => Some((media_type, json!({}))),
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

    /// Returns the OpenAPI tag, which groups the operations on one kind of object.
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

/// Returns the media type and schema of a tar body. Client generators skip an operation whose body has no schema.
fn archive() -> (&'static str, Value) {
    (TAR, json!({"schema": {"type": "string", "format": "binary"}}))
}

fn json_of(of: Type, generator: &mut SchemaGenerator) -> (&'static str, Value) {
    (JSON, json!({"schema": (of.schema)(generator)}))
}

/// A path parameter, identified by the path prefix that ends with it.
pub struct PathParameter {
    prefix: &'static str,
    description: &'static str,
    value_type: Type,
}

impl PathParameter {
    /// Declares that the last parameter in `prefix` is a `T`.
    pub const fn new<T: JsonSchema>(prefix: &'static str, description: &'static str) -> Self {
        Self { prefix, description, value_type: type_of::<T>() }
    }

    /// Whether `path` contains this parameter.
    pub fn is_in(&self, path: &str) -> bool {
        path.strip_prefix(self.prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Renders the OpenAPI Parameter Object.
    pub fn describe(&self, generator: &mut SchemaGenerator) -> Value {
        let name = self.prefix.rsplit(['{', '}']).nth(1).unwrap_or_default();
        let schema = (self.value_type.schema)(generator);
        json!({"name": name, "in": "path", "required": true, "description": self.description, "schema": schema})
    }
}
