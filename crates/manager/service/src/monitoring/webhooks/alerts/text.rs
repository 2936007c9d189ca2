//! Words alerts for people, within a service's size limit. Does no I/O.

use super::ledger::Phase;
use api::{Span, alert::Alert};

/// The most alerts that a chat gets with their details at once. Of more alerts, it gets one line each.
const DETAILED_MAX: usize = 5;
/// The most consequences, and the most lines of output, in a message.
const ITEMS_MAX: usize = 25;
/// The longest heading, consequence or line of output, in bytes.
const LINE_MAX: usize = 250;
/// The longest cause or command, in bytes. With both, the essential lines of an alert fit into the smallest message.
const SENTENCE_MAX: usize = 600;
/// The last line of a message that omits the details of its alerts.
const DIGEST_END: &str = "Details: roost alert list\n";
/// A character without width. It keeps a chat from recognising a mention or the end of a code block.
const SEPARATOR: char = '\u{200b}';

/// What a service would interpret in a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Markup {
    None,
    /// Mentions with `@`, and backticks.
    Chat,
    /// Like `Chat`, and Slack's control characters `&`, `<` and `>`.
    Slack,
}

/// The form of a service's messages.
#[derive(Clone, Copy)]
pub struct Layout {
    /// The longest text, in bytes after escaping. A text never has more characters or UTF-16 units than bytes.
    pub size_max: usize,
    pub markup: Markup,
    /// Whether even a large number of alerts is sent with details.
    pub is_always_detailed: bool,
}

/// A message about one or more alerts.
pub struct Text {
    pub title: String,
    pub body: String,
    /// The number of alerts that the message covers.
    pub count: usize,
}

const fn label(phase: Phase) -> &'static str {
    match phase {
        Phase::Firing => "FIRING",
        Phase::Reminder(_) => "STILL FIRING",
        Phase::Resolved => "RESOLVED",
        Phase::Test => "TEST",
    }
}

impl Layout {
    /// Words as many of the first alerts as fit into one message, and at least one.
    pub fn compose(self, cluster: &str, alerts: impl ExactSizeIterator<Item = (Phase, Alert)>) -> Text {
        let is_detailed = self.is_always_detailed || alerts.len() <= DETAILED_MAX;
        let (mut title, mut body, mut count, mut resolved) = (String::new(), String::new(), 0, 0);
        for (phase, alert) in alerts {
            let place = if alert.project_id.is_default() { cluster.to_owned() } else { format!("{cluster}/{}", alert.project) };
            let heading = self.line(&format!("[{place}] {}: {}", label(phase), alert.summary), LINE_MAX);
            let entry = if is_detailed { self.with_details(heading.clone(), phase, &alert) + "\n" } else { heading.clone() };
            if count > 0 && body.len() + entry.len() + DIGEST_END.len() > self.size_max {
                break;
            }
            body += &entry;
            (title, count, resolved) = (heading, count + 1, resolved + usize::from(phase == Phase::Resolved));
        }
        if count > 1 {
            title = format!("[{cluster}] Alerts: {} firing, {resolved} resolved", count - resolved);
        }
        body += if is_detailed { "" } else { DIGEST_END };
        Text { title: title.trim_end().to_owned(), body: body.trim_end().to_owned(), count }
    }

    fn with_details(self, mut text: String, phase: Phase, alert: &Alert) -> String {
        if let (Phase::Resolved, Some(at)) = (phase, alert.resolved) {
            return text + &format!("Resolved at {at}, after {}\n", Span::seconds(at.since(alert.fired).0 / 1_000));
        }
        text += &self.line(&format!("Cause: {}", alert.cause), SENTENCE_MAX);
        text += &format!("Since: {}\n", alert.fired);
        let next = self.line(&format!("Next: {}", alert.next_command), SENTENCE_MAX);
        // One line's worth is kept for the headings of the two lists.
        let mut room = self.size_max.saturating_sub(text.len() + next.len() + LINE_MAX);
        // The last line of output often names the cause, so the consequences leave room for it.
        let reserved = room.min(2 * LINE_MAX) * usize::from(!alert.last_lines.is_empty());
        room -= reserved;
        let consequences = self.items(&mut alert.consequences.iter(), &mut room);
        room += reserved;
        if !alert.consequences.is_empty() {
            let rest = alert.consequences.len() - consequences.len();
            text += &format!("Consequences:\n{}", consequences.concat());
            text.extend((rest > 0).then(|| format!("  and {rest} more\n")));
        }
        let lines = self.items(&mut alert.last_lines.iter().rev(), &mut room);
        text += if lines.is_empty() { "" } else { "Last output:\n" };
        text.extend(lines.into_iter().rev());
        text + &next
    }

    /// Returns the first items that fit into `room` as indented lines, and reduces `room` by their size.
    fn items(self, items: &mut dyn Iterator<Item = &String>, room: &mut usize) -> Vec<String> {
        let lines = items.take(ITEMS_MAX).map(|item| self.line(&format!("  {item}"), LINE_MAX));
        lines.take_while(|line| room.checked_sub(line.len()).map(|left| *room = left).is_some()).collect()
    }

    /// Escapes a text as one line, without colours and control characters. It is cut after `size_max` bytes, never in an escape.
    fn line(self, text: &str, size_max: usize) -> String {
        let (mut line, mut rest) = (String::new(), text.chars().peekable());
        while let Some(next) = rest.next() {
            let before = line.len();
            match (next, self.markup) {
                ('\u{1b}', _) if rest.next_if_eq(&'[').is_some() => _ = rest.find(|last| ('@'..='~').contains(last)),
                ('&', Markup::Slack) => line += "&amp;",
                ('<', Markup::Slack) => line += "&lt;",
                ('>', Markup::Slack) => line += "&gt;",
                ('@' | '`', Markup::Chat | Markup::Slack) => line.extend([next, SEPARATOR]),
                _ => line.push(if next.is_control() { ' ' } else { next }),
            }
            if line.len() > size_max {
                line.replace_range(before.., "…");
                break;
            }
        }
        line + "\n"
    }
}
