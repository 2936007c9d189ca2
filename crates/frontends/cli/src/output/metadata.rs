//! Renders the part of an object's metadata that every `show` command prints.

use super::{Format, or_dash};
use api::{Result, error::printable, object::ObjectMeta};
use std::collections::BTreeMap;

/// The width of the label column where there are no other fields to align with.
const OWN_WIDTH: usize = "annotations  ".len();

/// Returns an object's UID, labels and owner, and its annotations if it has any, each with the label to print it under.
pub fn fields(metadata: &ObjectMeta) -> Vec<(&'static str, String)> {
    let always =
        [("uid", metadata.uid.to_string()), ("labels", pairs(&metadata.labels)), ("owner", or_dash(metadata.owner.as_ref()))];
    let annotations = (!metadata.annotations.is_empty()).then(|| ("annotations", pairs(&metadata.annotations)));
    always.into_iter().chain(annotations).collect()
}

/// Formats [`fields`] as lines whose values start in column `width`. An older manager sends no metadata, which gives no lines.
pub fn lines(metadata: Option<&ObjectMeta>, width: usize) -> String {
    let line = |(label, value): (&str, String)| format!("{:<width$}{value}\n", format!("{label} "));
    metadata.map(fields).into_iter().flatten().map(line).collect()
}

/// Prints [`fields`] as a paragraph below a table or a diagram. Prints nothing in the formats that programs read.
pub fn print_below(metadata: Option<&ObjectMeta>, format: Format) -> Result<()> {
    if metadata.is_none() || !matches!(format, Format::Table | Format::Wide) {
        return Ok(());
    }
    super::print(&format!("\n{}", lines(metadata, OWN_WIDTH)))
}

/// Formats labels or annotations on one line, as in `team=a, tier=web`, or as `-` if there are none.
pub fn pairs(entries: &BTreeMap<String, String>) -> String {
    let pairs: Vec<_> = entries.iter().map(|(key, value)| printable(format!("{key}={value}"))).collect();
    or_dash((!pairs.is_empty()).then(|| pairs.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::details;
    use api::{
        Timestamp,
        object::{ObjectKind, ObjectRef, Uid, WithMetadata},
    };

    fn instance() -> ObjectMeta {
        ObjectMeta {
            labels: BTreeMap::from([("team".to_owned(), "a".to_owned()), ("tier".to_owned(), "\u{1b}".to_owned())]),
            owner: Some(ObjectRef::new(ObjectKind::Job, "web")),
            ..ObjectMeta::new(&ObjectRef::new(ObjectKind::Container, "web/1"), Uid::random([0; 16]), Timestamp(1))
        }
    }

    #[test]
    fn the_lines_are_aligned_and_safe_for_a_terminal() {
        let expected = "uid     00000000-0000-4000-8000-000000000000\nlabels  team=a, tier=\\u{1b}\nowner   job web\n";
        assert_eq!(lines(Some(&instance()), 8), expected);
        assert_eq!(lines(None, 8), "");
    }

    #[test]
    fn the_details_of_an_object_have_the_same_lines_and_no_second_list_of_labels() {
        let object = serde_json::json!({"name": "web/1", "labels": {"team": "a"}});
        let text = details::render(&WithMetadata { object, metadata: Some(instance()) }, &[]).unwrap();
        assert_eq!(text, format!("name    web/1\n{}", lines(Some(&instance()), 8)));
    }
}
