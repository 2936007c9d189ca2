//! Decides which objects a list or a watch includes.

use std::collections::BTreeSet;

use kubeobject::selector::{Fields, Labels};
use kubeobject::{Failure, Kind, Result};

use crate::Call;
use crate::cache::{Entry, selectable_fields};

pub struct Selection {
    name: Option<String>,
    labels: Labels,
    fields: Fields,
    /// The selected fields that a definition adds. The cache has no index of them.
    custom_keys: Vec<String>,
}

impl Selection {
    pub fn of(call: &Call) -> Result<Self> {
        let kind = call.target.resource.kind;
        let fields = Fields::parse(call.parameter("fieldSelector").unwrap_or_default())?;
        let defined = call.target.definition.iter().flat_map(|definition| definition.selectable_fields());
        let custom_keys: Vec<_> = defined.filter(|known| fields.keys().any(|key| key == *known)).map(str::to_owned).collect();
        let is_built_in = |key: &str| selectable_fields(kind).any(|known| known == preferred_key(key));
        if let Some(key) = fields.keys().find(|key| !is_built_in(key) && !custom_keys.iter().any(|known| known == key)) {
            return Err(Failure::bad_request(format!("field label not supported: {key:.100}")));
        }
        let labels = Labels::parse(call.parameter("labelSelector").unwrap_or_default())?;
        Ok(Self { name: call.target.name.clone(), labels, fields, custom_keys })
    }

    pub fn matches(&self, entry: &Entry) -> bool {
        self.name.as_deref().is_none_or(|name| name == &*entry.name)
            && self.labels.matches(|key| entry.labels.get(key))
            && self.matches_fields(entry)
    }

    fn matches_fields(&self, entry: &Entry) -> bool {
        let custom = (!self.custom_keys.is_empty()).then(|| entry.read_fields(&self.custom_keys));
        self.fields.matches(|key| entry.fields.get(preferred_key(key)).or_else(|| custom.as_ref()?.get(key)))
    }
}

/// Translates the field names of `events.k8s.io`.
fn preferred_key(key: &str) -> &str {
    match key.strip_prefix("regarding.") {
        Some(rest) => {
            selectable_fields(Kind::Event).find(|known| known.strip_prefix("involvedObject.") == Some(rest)).unwrap_or(key)
        }
        None if key == "reportingController" => "reportingComponent",
        None => key,
    }
}

/// Returns the names of the Namespaces that the caller may see, or `None` if the request is not limited by name.
pub fn visible_names(call: &Call) -> Option<BTreeSet<String>> {
    (call.target.resource.kind == Kind::Namespace && !call.actor.sees_all_projects()).then(|| {
        call.services.manifests.readable_projects(&call.actor, Kind::Namespace).into_iter().map(|(_, name, _)| name).collect()
    })
}

/// Parses a numeric query parameter. Zero counts as absent.
pub fn number(call: &Call, key: &str) -> Result<Option<u64>> {
    let parsed = call.parameter(key).map(str::parse::<u64>).transpose();
    Ok(parsed
        .map_err(|_| Failure::bad_request(format!("{key} must be a number that is not negative")))?
        .filter(|value| *value > 0))
}
