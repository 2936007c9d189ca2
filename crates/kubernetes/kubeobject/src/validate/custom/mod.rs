//! Rules for custom resources and their definitions.

pub(super) mod definition;
mod strings;
mod structure;
pub(super) mod values;

const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const LIST_TYPE: &str = "x-kubernetes-list-type";
const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
const MAP_TYPE: &str = "x-kubernetes-map-type";
