//! The formats of names and other strings.

/// A format, and the sentence that describes it to a client.
#[derive(Clone, Copy)]
pub(super) struct Syntax {
    pub(super) accepts: fn(&str) -> bool,
    pub(super) rule: &'static str,
}

pub(super) const DNS_LABEL: Syntax = Syntax {
    accepts: |text| text.len() <= 63 && is_dns_part(text),
    rule: "must be at most 63 lower-case letters, digits or '-', and start and end with a letter or digit",
};
pub(super) const SERVICE_NAME: Syntax = Syntax {
    accepts: |text| (DNS_LABEL.accepts)(text) && text.starts_with(char::is_alphabetic),
    rule: "must be at most 63 lower-case letters, digits or '-', start with a letter, and end with a letter or digit",
};
pub(super) const SUBDOMAIN: Syntax = Syntax {
    accepts: is_subdomain,
    rule: "must be at most 253 lower-case letters, digits, '-' or '.', and each part must start and end with a letter or digit",
};
pub(super) const KIND: Syntax = Syntax {
    accepts: |text| (SERVICE_NAME.accepts)(&text.to_ascii_lowercase()),
    rule: "must be at most 63 letters, digits or '-', start with a letter, and end with a letter or digit",
};
pub(super) const API_VERSION: Syntax = Syntax {
    accepts: |text| text.matches('/').count() <= 1 && !text.ends_with('/'),
    rule: "must be a version with an optional group, such as apps/v1",
};
pub(super) const HOST: Syntax = Syntax {
    accepts: |text| is_subdomain(text.strip_prefix("*.").unwrap_or(text)) && !(ADDRESS.accepts)(text),
    rule: "must be a lower-case DNS name, which may start with '*.'",
};
pub(super) const PATH_SEGMENT: Syntax = Syntax {
    accepts: |text| !matches!(text, "." | "..") && !text.contains(['/', '%']),
    rule: "must not be '.' or '..', or contain '/' or '%'",
};
pub(super) const QUALIFIED_NAME: Syntax = Syntax {
    accepts: |text| text.split_once('/').map_or(is_word(text), |(prefix, name)| is_subdomain(prefix) && is_word(name)),
    rule: "a key must be an optional DNS name and '/', then at most 63 letters, digits or inner '-', '_' and '.'",
};
pub(super) const LABEL_VALUE: Syntax = Syntax {
    accepts: |text| text.is_empty() || is_word(text),
    rule: "a label's value must be at most 63 letters, digits, '-', '_' or '.', and start and end with a letter or digit",
};
pub(super) const DATA_KEY: Syntax = Syntax {
    accepts: |text| {
        (1..=253).contains(&text.len()) && text.chars().all(is_word_character) && text != "." && !text.starts_with("..")
    },
    rule: "a key must be at most 253 letters, digits, '-', '_' or '.', and must not be '.' or start with '..'",
};
pub(super) const PORT_NAME: Syntax = Syntax {
    accepts: |text| text.len() <= 15 && is_dns_part(text) && text.contains(char::is_alphabetic) && !text.contains("--"),
    rule: "a port's name must be at most 15 lower-case letters, digits or single inner '-', with at least one letter",
};
pub(super) const VARIABLE: Syntax = Syntax {
    accepts: |text| text.chars().all(|character| (' '..='~').contains(&character) && character != '='),
    rule: "must consist of printable ASCII characters other than '='",
};
pub(super) const RELATIVE_PATH: Syntax = Syntax {
    accepts: |text| !text.starts_with('/') && (DESCENDING_PATH.accepts)(text),
    rule: "must be a relative path without '..'",
};
pub(super) const DESCENDING_PATH: Syntax =
    Syntax { accepts: |text| text.split('/').all(|part| part != ".."), rule: "must not contain '..'" };
pub(super) const ADDRESS: Syntax =
    Syntax { accepts: |text| text.parse::<std::net::IpAddr>().is_ok(), rule: "must be an IP address" };
pub(super) const CIDR: Syntax =
    Syntax { accepts: |text| text.trim().parse::<ipnet::IpNet>().is_ok(), rule: "must be a range such as 10.9.8.0/24" };
pub(super) const TIME_ZONE: Syntax =
    Syntax { accepts: |text| jiff::tz::TimeZone::get(text).is_ok(), rule: "must be a time zone such as Europe/London" };
pub(super) const SCHEDULE: Syntax =
    Syntax { accepts: is_schedule, rule: "must give the minute, hour, day, month and weekday, or be a word such as @daily" };

fn is_dns_part(text: &str) -> bool {
    has_plain_ends(text) && text.chars().all(|character| matches!(character, 'a'..='z' | '0'..='9' | '-'))
}

fn is_subdomain(text: &str) -> bool {
    text.len() <= 253 && text.split('.').all(is_dns_part)
}

fn is_word(text: &str) -> bool {
    text.len() <= 63 && has_plain_ends(text) && text.chars().all(is_word_character)
}

fn is_word_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.')
}

fn has_plain_ends(text: &str) -> bool {
    text.starts_with(char::is_alphanumeric) && text.ends_with(char::is_alphanumeric)
}

fn is_schedule(text: &str) -> bool {
    const MONTHS: &str = "jan feb mar apr may jun jul aug sep oct nov dec";
    const WEEKDAYS: &str = "sun mon tue wed thu fri sat";
    if let Some(word) = text.strip_prefix('@') {
        return word.starts_with("every ")
            || ["yearly", "annually", "monthly", "weekly", "daily", "midnight", "hourly"].contains(&word);
    }
    let columns = [(0, 59, ""), (0, 23, ""), (1, 31, ""), (1, 12, MONTHS), (0, 6, WEEKDAYS)];
    let mut lists = text.split_whitespace().zip(columns);
    text.split_whitespace().count() == columns.len()
        && lists.all(|(list, (min, max, names))| list.split(',').all(|range| is_schedule_range(range, min, max, names)))
}

fn is_schedule_range(text: &str, min: usize, max: usize, names: &str) -> bool {
    let number = |word: &str| {
        let named = names.split_whitespace().position(|name| name.eq_ignore_ascii_case(word)).map(|index| index + min);
        named.or(word.parse().ok()).filter(|number| (min..=max).contains(number))
    };
    let (range, step) = text.split_once('/').unwrap_or((text, "1"));
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    step.parse::<u32>().is_ok_and(|step| step > 0)
        && (matches!(range, "*" | "?") || number(first).zip(number(last)).is_some_and(|(first, last)| first <= last))
}
