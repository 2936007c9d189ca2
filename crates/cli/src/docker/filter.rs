//! Docker's rules for combining several `--filter` flags. Performs no I/O.

use crate::parser::values::PairArg;
use std::collections::BTreeMap;

/// Whether an object passes all filters, where `holds` tests a single filter.
///
/// Filters with the same key are combined with OR, and different keys with AND. Every `label` filter must match, because an
/// object can have many labels.
pub fn matches_all(filters: &[PairArg], holds: impl Fn(&PairArg) -> bool) -> bool {
    let alternatives = |one: &PairArg| filters.iter().filter(|other| other.0 == one.0).any(&holds);
    filters.iter().all(|one| if one.0 == "label" { holds(one) } else { alternatives(one) })
}

/// Whether `labels` contains the label in a `label=key` or `label=key=value` filter.
pub fn has_label(labels: &BTreeMap<String, String>, filter: &str) -> bool {
    match filter.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|has| has == value),
        None => labels.contains_key(filter),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_filters_must_all_match_and_other_keys_need_one_match() {
        let kept = |filters: &str| {
            let filters: Vec<PairArg> = filters.split(' ').map(|filter| filter.parse().unwrap()).collect();
            matches_all(&filters, |PairArg(_, value)| ["a", "b"].contains(&value.as_str()))
        };
        for (filters, is) in [
            ("label=a label=b", true),
            ("label=a label=c", false),
            ("name=a name=c", true),
            ("name=c name=d", false),
            ("name=a label=c", false),
            ("name=a status=b label=a", true),
        ] {
            assert_eq!(kept(filters), is, "{filters}");
        }
    }
}
