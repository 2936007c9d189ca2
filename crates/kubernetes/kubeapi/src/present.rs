//! Adapts objects to a reader: its rights, its API version, and the form that its `Accept` header asks for.

use kubeobject::{Failure, Kind, Reason, Result, convert, custom, table};
use serde_json::{Value, json};
use service::kubernetes::manifests::{needs_redaction, redact};

use crate::Call;
use crate::cache::{Found, set_version};
use crate::pod_row::Reader;

/// The form of a response. Tables and metadata have their own API version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Object,
    Table(&'static str),
    Metadata(&'static str),
}

impl Form {
    /// Returns the form for one media range, if it is served.
    fn of(range: &str) -> Option<Self> {
        let parameter = |prefix: &str| range.split(';').find_map(|part| part.trim().strip_prefix(prefix));
        // Go clients that ask only for protobuf decode by the response's content type, so they accept JSON too.
        let media = range.split(';').next()?.trim();
        if !matches!(media, "" | "*/*" | "application/*" | "application/json" | "application/vnd.kubernetes.protobuf") {
            return None;
        }
        let Some(kind) = parameter("as=") else { return Some(Self::Object) };
        let version = match (parameter("g=")?, parameter("v=")?) {
            ("meta.k8s.io", "v1") => "meta.k8s.io/v1",
            ("meta.k8s.io", "v1beta1") => "meta.k8s.io/v1beta1",
            _ => return None,
        };
        match kind {
            "Table" => Some(Self::Table(version)),
            "PartialObjectMetadata" | "PartialObjectMetadataList" => Some(Self::Metadata(version)),
            _ => None,
        }
    }
}

/// A request with the form of its response.
pub struct Presenter {
    pub call: Call,
    form: Form,
}

impl Presenter {
    pub fn new(call: Call, accept: &str) -> Result<Self> {
        if !matches!(call.parameter("includeObject"), None | Some("None" | "Metadata" | "Object")) {
            return Err(Failure::bad_request("includeObject must be None, Metadata or Object"));
        }
        let form = accept.split(',').find_map(Form::of);
        Ok(Self { call, form: form.ok_or_else(|| Failure::new(Reason::NotAcceptable, "only application/json is served"))? })
    }

    fn kind(&self) -> Kind {
        self.call.target.resource.kind
    }

    /// Whether the reader gets the cached text.
    fn is_verbatim(&self, found: &Found) -> bool {
        self.form == Form::Object
            && self.call.target.resource.is_preferred()
            && self.kind() != Kind::Secret
            && (self.kind().is_custom() || !needs_redaction(&found.source.actor))
    }

    /// Returns an object with exactly what the reader may see.
    pub fn permitted(&self, Found { source, entry }: &Found) -> Result<Value> {
        let mut object = entry.object();
        // A deleted Secret has no data, and a caller that may only write a Secret gets none.
        if self.kind() == Kind::Secret
            && let Err(failure) = self.call.services.manifests.reveal(&source.actor, source.project, &mut object)
            && !matches!(failure.reason, Reason::NotFound | Reason::Forbidden)
        {
            return Err(failure);
        }
        if needs_redaction(&source.actor) {
            redact(self.kind(), &mut object);
        }
        Ok(object)
    }

    /// Converts an object to the version of the request.
    fn converted(&self, mut object: Value) -> Value {
        let target = &self.call.target;
        let Some(definition) = &target.definition else { return convert::from_preferred(target.resource, object) };
        if !target.resource.is_preferred() {
            custom::served(definition, target.resource, &mut object);
        }
        object
    }

    fn columns(&self) -> Value {
        let target = &self.call.target;
        target.definition.as_ref().map_or_else(|| table::columns(self.kind()), |own| custom::table::columns(own, target.resource))
    }

    /// Converts an object to an item of a list, or to a row.
    fn item(&self, object: Value) -> Value {
        match self.form {
            Form::Object => self.converted(object),
            Form::Metadata(version) => only_metadata(version, object),
            Form::Table(version) => {
                let cells = match &self.call.target.definition {
                    Some(definition) => custom::table::cells(definition, self.call.target.resource, &object, now_seconds()),
                    None => Value::Array(table::cells(self.kind(), &object, now_seconds())),
                };
                let included = match self.call.parameter("includeObject") {
                    Some("None") => Value::Null,
                    Some("Object") => self.converted(object),
                    _ => only_metadata(version, object),
                };
                Value::from_iter([("cells", cells), ("object", included)])
            }
        }
    }

    /// Converts an object that is not part of a list.
    pub fn single(&self, object: Value) -> Value {
        let Form::Table(version) = self.form else { return self.item(object) };
        let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
        let (columns, row) = (self.columns(), self.item(object));
        json!({"kind": "Table", "apiVersion": version, "metadata": metadata, "columnDefinitions": columns, "rows": [row]})
    }

    /// Appends an object that is not part of a list. The version of a deletion is later than that of its object.
    pub fn write_single(&self, found: &Found, version: u64, out: &mut Vec<u8>) -> Result<()> {
        if version == found.entry.version && self.is_verbatim(found) {
            out.extend_from_slice(&found.entry.json);
            return Ok(());
        }
        let mut object = self.permitted(found)?;
        set_version(&mut object, version);
        append(&self.single(object), out)
    }

    pub fn write_item(&self, found: &Found, out: &mut Vec<u8>) -> Result<()> {
        if self.is_verbatim(found) {
            out.extend_from_slice(&found.entry.json);
            return Ok(());
        }
        if let Form::Table(version) = self.form
            && self.kind() == Kind::Pod
            && matches!(self.call.parameter("includeObject"), None | Some("Metadata"))
        {
            let reader = Reader { version, now_seconds: now_seconds(), needs_redaction: needs_redaction(&found.source.actor) };
            if found.entry.pod_row.write(&found.entry.json, reader, out) {
                return Ok(());
            }
        }
        append(&self.item(self.permitted(found)?), out)
    }

    /// Returns the text of a list up to its first item.
    pub fn list_start(&self, metadata: &Value) -> String {
        let (version, kind) = self.version_and_kind();
        let rest = match (self.form, &self.call.target.definition) {
            (Form::Object, Some(definition)) => format!(r#""kind":{},"items""#, definition.spec()["names"]["listKind"]),
            (Form::Table(_), _) => format!(r#""kind":"Table","columnDefinitions":{},"rows""#, self.columns()),
            _ => format!(r#""kind":"{kind}List","items""#),
        };
        format!(r#"{{"apiVersion":"{version}","metadata":{metadata},{rest}:["#)
    }

    pub fn version_and_kind(&self) -> (&'static str, &'static str) {
        match self.form {
            Form::Object => (self.call.target.resource.api_version, self.kind().as_str()),
            Form::Table(version) => (version, "Table"),
            Form::Metadata(version) => (version, "PartialObjectMetadata"),
        }
    }
}

fn now_seconds() -> i64 {
    (cluster::clock::now().0 / 1000).cast_signed()
}

fn only_metadata(version: &str, mut object: Value) -> Value {
    let metadata = object.get_mut("metadata").map(Value::take).unwrap_or_default();
    Value::from_iter([("apiVersion", json!(version)), ("kind", json!("PartialObjectMetadata")), ("metadata", metadata)])
}

fn append(value: &Value, out: &mut Vec<u8>) -> Result<()> {
    serde_json::to_writer(out, value).map_err(|error| Failure::new(Reason::InternalError, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::Entry;

    #[test]
    fn a_kept_row_is_identical_and_is_never_used_for_a_redacted_reader() {
        let time = "1970-01-01T00:01:00Z";
        for restarts in [0, 2] {
            let container = json!({"ready": true, "restartCount": restarts, "lastState": {"terminated": {"finishedAt": time}}});
            let annotations = json!({"kubernetes.io/change-cause": "\"hunter2\"\né"});
            let mut pod = json!({
                "kind": "Pod", "metadata": {"name": "web", "creationTimestamp": time, "annotations": annotations},
                "spec": {"containers": [{"name": "main"}], "nodeName": "one"},
                "status": {"phase": "Running", "podIP": "10.0.0.2", "containerStatuses": [container]},
            });
            let entry = Entry::new(Kind::Pod, &mut pod, 7);
            for (version, now) in [("meta.k8s.io/v1", 61), ("meta.k8s.io/v1beta1", 900_000), ("meta.k8s.io/v1", 0)] {
                let row = json!({"cells": table::cells(Kind::Pod, &pod, now), "object": only_metadata(version, entry.object())});
                for is_redacted in [true, false] {
                    let reader = Reader { version, now_seconds: now, needs_redaction: is_redacted };
                    let (mut out, is_kept) = (Vec::new(), restarts == 0 && !is_redacted);
                    assert_eq!(entry.pod_row.write(&entry.json, reader, &mut out), is_kept);
                    assert_eq!(String::from_utf8(out).unwrap(), if is_kept { row.to_string() } else { String::new() });
                }
            }
        }
    }

    #[test]
    fn a_media_range_selects_the_form() {
        assert_eq!(Form::of(""), Some(Form::Object));
        assert_eq!(Form::of(" application/json;as=Table;v=v1beta1;g=meta.k8s.io"), Some(Form::Table("meta.k8s.io/v1beta1")));
        assert_eq!(Form::of("*/*; as=PartialObjectMetadataList; g=meta.k8s.io; v=v1"), Some(Form::Metadata("meta.k8s.io/v1")));
        assert_eq!(["text/html", "application/json;as=Table;v=v2;g=meta.k8s.io"].map(Form::of), [None, None]);
    }
}
