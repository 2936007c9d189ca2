//! The name by which an instance knows itself, and the other facts that its containers can read.

use crate::{InstanceId, object::Uid, spec::is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The characters of a suffix. Without vowels and the digits that resemble them, a suffix spells no word.
const ALPHABET: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
/// The minimum length of a suffix that is made from an id.
const ID_LENGTH: u32 = 5;
/// The factor that makes consecutive ids look different. It is not a multiple of 3, so no two ids get the same suffix.
const ID_FACTOR: u64 = 8_868_113;
/// The maximum length of a DNS label (RFC 1035, section 2.3.4).
const LABEL_MAX: usize = 63;
/// The maximum length of a prefix, which is that of a DNS name.
const PREFIX_MAX: usize = 253;

/// The rule for the names by which a template's instances know themselves. Such a name is the default host name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceName {
    /// The start of the name, without the hyphen that comes before a suffix.
    pub prefix: String,
    /// What follows the prefix and a hyphen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub suffix: NameSuffix,
    /// If set, the fully qualified host name consists of the host name, this label and the first search domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subdomain: Option<String>,
}

/// The part of a name that differs between instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NameSuffix {
    /// The prefix is the whole name.
    #[default]
    None,
    /// The slot counted from 0, as in `db-0`. A replacement has the same name.
    Ordinal,
    /// Five or more letters and digits that are made from the instance's id. A replacement has another name.
    Id,
}

/// A value that is only known once an instance is placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InstanceFact {
    /// The name that the template's `instance_name` gives, or else one such as `web-3`.
    Name,
    /// A UUID that is made from that name and the instance's id.
    Uid,
    /// The slot counted from 0.
    Ordinal,
    /// The instance's IPv4 address.
    Address,
    /// The name of the instance's server.
    ServerName,
    /// The address of the instance's server.
    ServerAddress,
}

/// Returns the value of [`InstanceFact::Uid`] for the instance with this [`InstanceFact::Name`].
pub fn instance_uid(name: &str, id: InstanceId) -> Uid {
    Uid::random([0; 16]).derive(name, id.0)
}

impl InstanceName {
    /// Returns the name of an instance. Slots are counted from 1.
    pub fn of(&self, slot: u32, id: InstanceId) -> String {
        match self.suffix {
            NameSuffix::None => self.prefix.clone(),
            NameSuffix::Ordinal => format!("{}-{}", self.prefix, slot.saturating_sub(1)),
            NameSuffix::Id => format!("{}-{}", self.prefix, id_suffix(id)),
        }
    }

    /// Returns the name of an instance, shortened to a valid host name.
    pub fn hostname(&self, slot: u32, id: InstanceId) -> String {
        let short: String = self.of(slot, id).chars().take(LABEL_MAX).collect();
        short.trim_end_matches(['-', '.']).to_owned()
    }

    /// Returns one error message for each problem.
    pub fn validate(&self) -> Vec<String> {
        let is_label = |text: &str| {
            let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
            !text.is_empty() && !text.starts_with('-') && text.bytes().all(is_letter)
        };
        let mut out = Vec::new();
        if self.prefix.len() > PREFIX_MAX || !self.prefix.split('.').all(is_label) {
            out.push(format!("{:?} cannot start an instance's name: use 1 to {PREFIX_MAX} of a-z, 0-9 and .-", self.prefix));
        }
        if let Some(label) = self.subdomain.as_ref().filter(|label| label.len() > LABEL_MAX || !is_label(label)) {
            out.push(format!("{label:?} is not a subdomain: use 1 to {LABEL_MAX} of a-z, 0-9 and -"));
        }
        out
    }
}

fn id_suffix(id: InstanceId) -> String {
    let base = ALPHABET.len() as u64;
    let range = base.pow(ID_LENGTH);
    let digit = |number: u64| char::from(ALPHABET[(number % base) as usize]);
    let mixed = (id.0 % range) * ID_FACTOR % range;
    let low = (0..ID_LENGTH).map(|place| mixed / base.pow(place));
    let high = std::iter::successors(Some(id.0 / range), |rest| Some(rest / base)).take_while(|rest| *rest > 0);
    low.chain(high).map(digit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn rule(prefix: &str, suffix: NameSuffix) -> InstanceName {
        InstanceName { prefix: prefix.to_owned(), suffix, subdomain: None }
    }

    #[test]
    fn names_follow_the_suffix() {
        let names = [NameSuffix::None, NameSuffix::Ordinal, NameSuffix::Id].map(|suffix| rule("db", suffix).of(1, InstanceId(0)));
        assert_eq!(names, ["db", "db-0", "db-bbbbb"]);
        assert_eq!(rule(&"a".repeat(62), NameSuffix::Id).hostname(1, InstanceId(7)), "a".repeat(62));
    }

    #[test]
    fn different_ids_have_different_suffixes() {
        let ids = (0..1000_u64).flat_map(|id| [id, id + 27_u64.pow(4) * 9, id + 27_u64.pow(5), u64::MAX - id]);
        assert_eq!(ids.map(InstanceId).map(id_suffix).collect::<BTreeSet<_>>().len(), 4000);
    }

    #[test]
    fn only_host_names_are_valid() {
        assert!(rule("a.b-1", NameSuffix::Id).validate().is_empty());
        for bad in ["", "A", "a b", "a\n", "-a", "a..b"] {
            assert_eq!(
                InstanceName { subdomain: Some(bad.to_owned()), ..rule(bad, NameSuffix::Id) }.validate().len(),
                2,
                "{bad}"
            );
        }
    }
}
