//! The templates of a page's parts. Each is a type and not a macro, so that the binary holds its code once.

use askama::Template;
use askama::filters::HtmlSafe;

use crate::chart::{percent, plot, segments};
use crate::escape::{field_value, href};
use crate::form::{Field, Input};
use crate::page::{Block, Notice, Step};
use crate::table::{Button, Link, Meter, Table, Text, Tone};

/// Defines a template, and the function with which other templates insert it.
macro_rules! part {
    ($name:ident, $path:literal, $($field:ident: $kind:ty),+) => {
        #[derive(Template)]
        #[template(path = $path, whitespace = "minimize")]
        pub struct $name<'a> {
            $($field: &'a $kind),+
        }

        impl HtmlSafe for $name<'_> {}

        impl<'a> $name<'a> {
            pub fn of($($field: &'a $kind),+) -> Self {
                Self { $($field),+ }
            }
        }
    };
}

part!(BadgeHtml, "badge.html", tone: Tone, text: str);
part!(BlocksHtml, "blocks.html", blocks: [Block], nonce: str);
part!(ButtonsHtml, "buttons.html", buttons: [Button]);
part!(CodeHtml, "code.html", code: str);
part!(FieldsHtml, "fields.html", fields: [Field], prefix: str);
part!(LinkHtml, "link.html", link: Link);
part!(MeterHtml, "meter.html", meter: Meter);
part!(NoticeHtml, "notice.html", notice: Notice);
part!(StepHtml, "step.html", step: Step);
part!(TableHtml, "table.html", table: Table);
part!(TextHtml, "text.html", text: Text);

/// Returns the class that gives an element the colour and symbol of a tone.
fn class(tone: &Tone) -> &'static str {
    match tone {
        Tone::Neutral => "neutral",
        Tone::Good => "good",
        Tone::Busy => "busy",
        Tone::Warning => "warning",
        Tone::Bad => "bad",
    }
}

fn diff_class(line: &str) -> &'static str {
    match line.chars().next() {
        Some('+') => "good",
        Some('-') => "bad",
        Some('~') => "warning",
        _ => "same",
    }
}

impl TableHtml<'_> {
    /// Returns the title of a column. Phones show it in each cell.
    fn label(&self, column: usize) -> &str {
        self.table.columns.get(column).map_or("", |column| column.title.as_str())
    }

    fn is_numeric(&self, column: usize) -> bool {
        self.table.columns.get(column).is_some_and(|column| column.is_numeric)
    }
}
