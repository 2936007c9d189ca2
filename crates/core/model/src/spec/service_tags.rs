//! The rules for the tags of a service. Tags are free text, because Traefik and Fabio read their routes from them.

/// The maximum number of tags per service.
const COUNT_MAX: usize = 256;
/// The maximum length of a tag in bytes. It is enough for a Traefik rule with about a hundred hosts.
const LENGTH_MAX: usize = 4096;
/// The maximum total size of a service's tags in bytes. Every discovery response about an instance repeats the tags for each of
/// its checks.
const TOTAL_MAX: usize = 32 * 1024;

/// Returns an error message if the tags exceed a size limit. This is the only rule for tags that come through Consul's API.
pub fn oversized_tags(tags: &[String]) -> Option<String> {
    if tags.len() > COUNT_MAX {
        return Some(format!("it has {} tags, and the limit is {COUNT_MAX}", tags.len()));
    }
    if let Some((index, tag)) = tags.iter().enumerate().find(|(_, tag)| tag.len() > LENGTH_MAX) {
        return Some(format!("tag {} has {} bytes, and the limit is {LENGTH_MAX}", index + 1, tag.len()));
    }
    let total: usize = tags.iter().map(String::len).sum();
    (total > TOTAL_MAX).then(|| format!("its tags have {total} bytes together, and the limit is {TOTAL_MAX}"))
}

/// Returns an error message if the tags are invalid. An empty tag or a control character usually comes from a mistake in a
/// script.
pub fn invalid_tags(tags: &[String]) -> Option<String> {
    let invalid = |(tag, number): (&String, usize)| match tag.trim() {
        "" => Some(format!("tag {number} is empty")),
        _ if tag.contains(|c: char| c.is_control() && c != '\t') => {
            Some(format!("tag {number} has a line break or another control character: write it on one line"))
        }
        _ => None,
    };
    oversized_tags(tags).or_else(|| tags.iter().zip(1..).find_map(invalid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_free_text_within_limits() {
        let routes = ["urlprefix-/a strip=/a", "r.rule=Host(`a.example`, `b.example`) && Header(\"X\", 'y')", "größe=大"];
        assert_eq!(invalid_tags(&routes.map(str::to_owned)), None);
        assert_eq!(invalid_tags(&vec!["x".repeat(LENGTH_MAX); 8]), None);
        for (tags, why) in [
            (vec!["a".to_owned(), " ".to_owned()], "tag 2 is empty"),
            (vec!["a\r".to_owned()], "tag 1 has a line break"),
            (vec!["x".repeat(LENGTH_MAX + 1)], "tag 1 has 4097 bytes"),
            (vec!["x".repeat(LENGTH_MAX); 9], "its tags have 36864 bytes"),
            (vec!["x".to_owned(); 257], "it has 257 tags"),
        ] {
            assert!(invalid_tags(&tags).unwrap().starts_with(why), "{why}");
        }
    }
}
