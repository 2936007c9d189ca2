//! Parsers for the headers and error bodies that registries send.

use reqwest::Url;
use serde_json::Value;
use std::time::Duration;

/// The maximum number of characters of a registry's error message that are shown.
const MESSAGE_MAX: usize = 300;
/// The minimum length of a secret that is masked in messages. A shorter one would match parts of ordinary words.
const MASKED_MIN: usize = 4;

/// Parses a `Retry-After` header into a delay (RFC 9110, section 10.2.3). A date is compared with the response's own `Date`
/// header if there is one, so that the clocks need not agree.
pub fn retry_after(value: &str, date: Option<&str>, now_millis: u64) -> Option<Duration> {
    let value = value.trim();
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let millis = |text: &str| {
        let time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        u64::try_from(time.as_millisecond()).ok()
    };
    Some(Duration::from_millis(millis(value)?.saturating_sub(date.and_then(millis).unwrap_or(now_millis))))
}

/// Returns the URL with `rel="next"` in a `Link` header (RFC 8288).
pub fn next_link(header: &str) -> Option<&str> {
    let is_next = |parameter: &str| {
        parameter.split_once('=').is_some_and(|(name, value)| {
            let mut relations = value.trim().trim_matches('"').split(' ');
            name.trim().eq_ignore_ascii_case("rel") && relations.any(|relation| relation.eq_ignore_ascii_case("next"))
        })
    };
    let mut links = header.split('<').skip(1).filter_map(|link| link.split_once('>'));
    links.find(|(_, parameters)| parameters.split([';', ',']).any(is_next)).map(|(target, _)| target)
}

/// The first byte's position in a `Content-Range` header.
pub fn range_start(header: &str) -> Option<u64> {
    header.trim().strip_prefix("bytes ")?.split_once('-')?.0.parse().ok()
}

/// Resolves a `Location` or `Link` target against the request URL.
///
/// A registry behind a TLS-terminating proxy often refers to itself with `http://`. Such a target is upgraded to `https://`, so
/// that the request can carry the login.
pub fn resolve(request_url: &Url, target: &str) -> Option<Url> {
    let mut url = request_url.join(target).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    if request_url.scheme() == "https" && url.host() == request_url.host() && url.port() == request_url.port() {
        url.set_scheme("https").ok()?;
    }
    Some(url)
}

/// Extracts the message from an error body: the specification's JSON, an OAuth error, an HTML or XML page, or plain text. If the
/// server echoes `secret`, it is masked.
pub fn error_message(body: &[u8], secret: Option<&str>) -> Option<String> {
    let text = String::from_utf8_lossy(body);
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_owned());
    let message = match serde_json::from_str::<Value>(&text) {
        Ok(json) => json_message(&json)?,
        Err(_) if text.trim_start().starts_with('<') => element("title").or_else(|| element("Message"))?,
        Err(_) => text.to_string(),
    };
    let message = match secret.filter(|secret| secret.len() >= MASKED_MIN) {
        Some(secret) => message.replace(secret, "***"),
        None => message,
    };
    let line: String = message.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(MESSAGE_MAX).collect();
    Some(line).filter(|line| !line.is_empty())
}

fn json_message(json: &Value) -> Option<String> {
    let field = |of: &Value, names: &[&str]| {
        names.iter().find_map(|name| of.get(name)?.as_str().filter(|text| !text.is_empty())).map(str::to_owned)
    };
    let Some(errors) = json.get("errors").and_then(Value::as_array) else {
        return json.as_str().map(str::to_owned).or_else(|| field(json, &["error_description", "details", "message", "error"]));
    };
    let one =
        |error: &Value| [field(error, &["message", "code"]), field(error, &["detail"])].into_iter().flatten().collect::<Vec<_>>();
    Some(errors.iter().map(|error| one(error).join(": ")).collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let (date, at) = ("Sun, 06 Nov 1994 08:49:37 GMT", 784_111_777_000);
        assert_eq!(retry_after(" 120 ", None, 0), Some(Duration::from_secs(120)));
        assert_eq!(retry_after(date, None, at - 3000), Some(Duration::from_secs(3)));
        assert_eq!(retry_after(date, Some("Sun, 06 Nov 1994 08:49:30 GMT"), 0), Some(Duration::from_secs(7)));
        assert_eq!(retry_after(date, None, at + 3000), Some(Duration::ZERO));
        for bad in ["", "-1", "soon"] {
            assert_eq!(retry_after(bad, None, 0), None, "{bad}");
        }
    }

    #[test]
    fn only_the_relation_next_is_followed() {
        for (header, expected) in [
            (r#"</v2/a/tags/list?last=b&n=2>; rel="next""#, Some("/v2/a/tags/list?last=b&n=2")),
            (r#"<first>; rel="prev", <x?a=1,2;3>;type="a/b";REL=next"#, Some("x?a=1,2;3")),
            (r#"<last>; rel="last next""#, Some("last")),
            (r#"<docs>; rel="help"; title="next""#, None),
            ("", None),
        ] {
            assert_eq!(next_link(header), expected, "{header}");
        }
    }

    #[test]
    fn a_registry_that_was_reached_by_tls_stays_with_it() {
        let asked = Url::parse("https://registry.example/v2/a/blobs/uploads/").unwrap();
        let resolved = |target| resolve(&asked, target).map(String::from);
        assert_eq!(resolved("7?state=x").unwrap(), "https://registry.example/v2/a/blobs/uploads/7?state=x");
        assert_eq!(resolved("http://registry.example/up/7").unwrap(), "https://registry.example/up/7");
        assert_eq!(resolved("http://storage.example/7").unwrap(), "http://storage.example/7");
        assert_eq!(resolved("file:///etc/passwd"), None);
    }

    #[test]
    fn messages_are_found_in_every_kind_of_body() {
        for (body, expected) in [
            (
                r#"{"errors":[{"code":"A","message":"slow down","detail":"100 a day"},{"code":"B"}]}"#,
                Some("slow down: 100 a day; B"),
            ),
            (r#"{"error":"invalid_grant","error_description":"hunter2 expired"}"#, Some("*** expired")),
            ("<html><head><title>502 Bad Gateway</title></head></html>", Some("502 Bad Gateway")),
            ("<?xml?><Error><Message>Reduce your rate.</Message></Error>", Some("Reduce your rate.")),
            ("back\r\n soon\n", Some("back soon")),
            ("{}", None),
            ("", None),
        ] {
            assert_eq!(error_message(body.as_bytes(), Some("hunter2")).as_deref(), expected, "{body}");
        }
    }
}
