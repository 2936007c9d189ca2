//! Keeps the constant parts of a pod's table row, so that later lists do not parse the pod again.

use std::ops::Range;
use std::sync::OnceLock;

use kubeobject::{Kind, table};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

/// The positions of the two cells that may depend on the time.
const RESTARTS: usize = 3;
const AGE: usize = 4;

/// What a row depends on besides its pod.
#[derive(Clone, Copy)]
pub struct Reader {
    /// The API version of the table.
    pub version: &'static str,
    pub now_seconds: i64,
    pub needs_redaction: bool,
}

/// The row of one version of a pod. The first table fills it.
#[derive(Default)]
pub struct PodRow(OnceLock<Option<Box<Parts>>>);

impl PodRow {
    /// Appends the row with the pod's metadata. Returns false, and appends nothing, if the row needs the whole object.
    /// Every call must pass the same text.
    pub fn write(&self, pod: &[u8], reader: Reader, out: &mut Vec<u8>) -> bool {
        if reader.needs_redaction {
            return false;
        }
        let Some(parts) = self.0.get_or_init(|| Parts::of(pod, reader.now_seconds).map(Box::new)) else { return false };
        // All kinds show their age alike, and this kind's other cells cost least.
        let dated = json!({"metadata": {"creationTimestamp": parts.created}});
        let age = table::cells(Kind::ServiceAccount, &dated, reader.now_seconds).pop().unwrap_or_default().to_string();
        for text in [r#"{"cells":"#, &*parts.before_age, ",", age.as_str(), ",", &*parts.after_age] {
            out.extend_from_slice(text.as_bytes());
        }
        for text in [r#","object":{"apiVersion":""#, reader.version, r#"","kind":"PartialObjectMetadata","metadata":"#] {
            out.extend_from_slice(text.as_bytes());
        }
        out.extend_from_slice(&pod[parts.metadata.clone()]);
        out.extend_from_slice(b"}}");
        true
    }
}

struct Parts {
    /// The start of the JSON array of cells.
    before_age: Box<str>,
    /// The end of that array.
    after_age: Box<str>,
    created: Value,
    /// The position of the metadata in the pod's text.
    metadata: Range<usize>,
}

#[derive(Deserialize)]
struct RawObject<'a> {
    #[serde(borrow)]
    metadata: &'a RawValue,
}

impl Parts {
    /// Returns `None` for a pod whose row shows the time since its last restart.
    fn of(pod: &[u8], now_seconds: i64) -> Option<Self> {
        let object: Value = serde_json::from_slice(pod).ok()?;
        let cells = table::cells(Kind::Pod, &object, now_seconds);
        if cells.get(RESTARTS)?.as_str()?.parse::<u64>().is_err() {
            return None;
        }
        let metadata = serde_json::from_slice::<RawObject<'_>>(pod).ok()?.metadata.get();
        let start = metadata.as_ptr().addr() - pod.as_ptr().addr();
        Some(Self {
            before_age: serde_json::to_string(cells.get(..AGE)?).ok()?.strip_suffix(']')?.into(),
            after_age: serde_json::to_string(cells.get(AGE + 1..)?).ok()?.strip_prefix('[')?.into(),
            created: object["metadata"]["creationTimestamp"].clone(),
            metadata: start..start + metadata.len(),
        })
    }
}
