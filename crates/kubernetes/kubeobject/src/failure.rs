//! Errors in the form that Kubernetes clients expect: a `Status` object.

use std::fmt;

use serde_json::{Value, json};

use crate::resource::Kind;

pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// The reason of a `Status`, by which clients decide what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Reason {
    BadRequest,
    Unauthorized,
    Forbidden,
    /// The cluster's state rules the request out, as a full quota does. It is not a `Conflict`, which clients repeat without end.
    #[serde(rename = "Forbidden")]
    Refused,
    NotFound,
    MethodNotAllowed,
    NotAcceptable,
    AlreadyExists,
    Conflict,
    Expired,
    RequestEntityTooLarge,
    UnsupportedMediaType,
    Invalid,
    TooManyRequests,
    InternalError,
    ServiceUnavailable,
}

impl Reason {
    /// Returns the HTTP status.
    pub const fn code(self) -> u16 {
        match self {
            Self::BadRequest => 400,
            Self::Unauthorized => 401,
            Self::Forbidden | Self::Refused => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::NotAcceptable => 406,
            Self::AlreadyExists | Self::Conflict => 409,
            Self::Expired => 410,
            Self::RequestEntityTooLarge => 413,
            Self::UnsupportedMediaType => 415,
            Self::Invalid => 422,
            Self::TooManyRequests => 429,
            Self::InternalError => 500,
            Self::ServiceUnavailable => 503,
        }
    }
}

/// What is wrong with one field. For an invalid object, kubectl prints the causes instead of the message.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Cause {
    /// The type of the cause, such as `FieldValueRequired`.
    pub reason: &'static str,
    /// The field's path, such as `spec.containers[0].image`.
    pub field: String,
    pub message: String,
}

/// A field whose value has the wrong type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrongType {
    /// The field's path, such as `spec.replicas`.
    pub field: String,
    /// A description of the right type, such as `a list`.
    pub expected: &'static str,
    pub expects_string: bool,
}

/// A refused or failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub reason: Reason,
    pub message: String,
    /// The kind and name of the object that the failure is about.
    pub object: Option<(Kind, String)>,
    pub causes: Vec<Cause>,
    /// The field whose value has the wrong type, if that is the failure. The `Status` object does not have it.
    pub wrong_type: Option<Box<WrongType>>,
}

impl Failure {
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), object: None, causes: Vec::new(), wrong_type: None }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(Reason::BadRequest, message)
    }

    /// Returns a failure whose message continues the object's name, as in `pods "web" already exists`.
    pub fn about(reason: Reason, kind: Kind, name: &str, predicate: &str) -> Self {
        let subject = kind.preferred().with_group(kind.preferred().plural);
        Self { object: Some((kind, name.to_owned())), ..Self::new(reason, format!("{subject} {name:?} {predicate}")) }
    }

    pub fn not_found(kind: Kind, name: &str) -> Self {
        Self::about(Reason::NotFound, kind, name, "not found")
    }

    pub fn invalid(kind: Kind, name: &str, causes: Vec<Cause>) -> Self {
        let lines: Vec<_> = causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect();
        let message = format!("{} {name:?} is invalid: {}", kind.preferred().with_group(kind.as_str()), lines.join("; "));
        Self { reason: Reason::Invalid, message, object: Some((kind, name.to_owned())), causes, wrong_type: None }
    }

    /// Returns the `Status` object.
    pub fn to_status(&self) -> Value {
        let mut details = json!({});
        if let Some((kind, name)) = &self.object {
            let word = if self.reason == Reason::Invalid { kind.as_str() } else { kind.preferred().plural };
            details = json!({"name": name, "kind": word});
            if !kind.preferred().group().is_empty() {
                details["group"] = json!(kind.preferred().group());
            }
        }
        if !self.causes.is_empty() {
            details["causes"] = json!(self.causes);
        }
        let mut status = json!({
            "apiVersion": "v1", "kind": "Status", "metadata": {}, "status": "Failure",
            "reason": self.reason, "code": self.reason.code(), "message": self.message,
        });
        if details != json!({}) {
            status["details"] = details;
        }
        status
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
