//! Docker's `--filter`: which of several hold together. Pure.

use crate::parser::values::PairArg;
use std::collections::BTreeMap;

/// Filters of one key are alternatives, those of different keys all hold; and labels are all there, for a thing has many.
pub fn matches_all(filters: &[PairArg], holds: impl Fn(&PairArg) -> bool) -> bool {
    let alternatives = |one: &PairArg| filters.iter().filter(|other| other.0 == one.0).any(&holds);
    filters.iter().all(|one| if one.0 == "label" { holds(one) } else { alternatives(one) })
}

/// Does a thing with these labels have the one that `label=key` or `label=key=value` asks for?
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
