//! Shortens names from other systems so that they fit into any project.

use super::LocalName;
use crate::{Name, Result};

/// Returns `text` if it is a local name of at most `limit` characters, and otherwise its start followed by its hash.
pub fn fitting_name(text: &str, limit: usize) -> Result<LocalName> {
    if let Ok(name) = text.parse::<Name>()
        && name.as_str() == text
        && text.len() <= limit
        && name.project().is_default()
    {
        return text.parse();
    }
    // The hash is FNV-1a. Stored names depend on it.
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    let words: Vec<_> = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let start: String = words.join("-").to_ascii_lowercase().chars().take(limit.saturating_sub(11)).collect();
    LocalName::parse("object", format!("{}-{:010x}", start.trim_end_matches('-'), hash & 0xff_ffff_ffff).trim_start_matches('-'))
}
