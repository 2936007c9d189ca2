//! Host names in the form that DNS, SNI and certificates use.

/// Converts a host name to lower-case ASCII without a final dot. International labels become Punycode, as in browsers (UTS 46).
///
/// A name that cannot be converted is returned unchanged, so that validation can quote it.
pub fn ascii_host(host: &str) -> String {
    match idna::domain_to_ascii(host) {
        Ok(ascii) => ascii.strip_suffix('.').unwrap_or(&ascii).to_owned(),
        Err(_) => host.to_owned(),
    }
}

/// Applies [`ascii_host`] to the host of a URL, which may lack the scheme.
pub fn ascii_url(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").filter(|at| !url[..*at].contains('/')).map_or(0, |at| at + "://".len()));
    let (host, rest) = rest.split_at(rest.find(['/', ':', '?', '#']).unwrap_or(rest.len()));
    format!("{scheme}{}{rest}", ascii_host(host))
}

/// Splits a URL into its ASCII host name and its path, without a trailing slash.
pub fn split_url(url: &str) -> (String, &str) {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (ascii_host(host), path.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_host_name_gives_the_same_ascii() {
        for (typed, ascii) in [
            ("Blog.Example.ORG.", "blog.example.org"),
            ("BÜCHER.example", "xn--bcher-kva.example"),
            ("bu\u{308}cher.example", "xn--bcher-kva.example"),
            ("XN--BCHER-KVA.example", "xn--bcher-kva.example"),
            ("*.bücher.example", "*.xn--bcher-kva.example"),
            ("straße.example", "xn--strae-oqa.example"),
            ("例え。テスト。", "xn--r8jz45g.xn--zckzah"),
            ("a.example..", "a.example."),
            ("\u{308}a.example", "\u{308}a.example"),
        ] {
            assert_eq!(ascii_host(typed), ascii);
        }
    }

    #[test]
    fn only_the_host_of_a_url_changes() {
        assert_eq!(ascii_url("https://Bücher.example.:8443/Ä"), "https://xn--bcher-kva.example:8443/Ä");
        assert_eq!(ascii_url("Bücher.example/A?to=http://B"), "xn--bcher-kva.example/A?to=http://B");
        assert_eq!(ascii_url("/Path"), "/Path");
    }

    #[test]
    fn urls_are_split_into_host_and_path() {
        for (url, path) in [("myminio.org", ""), ("http://MyMinio.org/", ""), ("https://myminio.org/a/B/", "/a/B")] {
            assert_eq!(split_url(url), ("myminio.org".to_owned(), path));
        }
    }
}
