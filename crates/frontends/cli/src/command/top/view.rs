//! Draws the console's state. The work depends on the size of the screen, not on the size of the cluster.

use super::{
    lists::{Pane, Row},
    state::{HEADING_LINES, Mode, State},
};
use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::{Color, Modifier, Style},
    text::Span,
};

/// The key, name and description of each action that depends on the role.
const ACTIONS: [(char, &str, &str); 4] = [
    ('l', "logs", "Follow the container's log"),
    ('e', "shell", "Open a shell in the container"),
    ('s', "scale", "Scale the container's job"),
    ('d', "drain", "Drain the server"),
];
/// The keys that every role has.
const HELP: [(&str, &str); 11] = [
    ("Tab", "Go to the next list"),
    ("Up Down k j", "Move by a line"),
    ("PgUp PgDn", "Move by a page"),
    ("Home End g G", "Go to the start or the end"),
    ("n p", "Load the next or previous containers of a large project"),
    ("/", "Filter the list by its columns and labels"),
    ("o", "Order containers by CPU, memory or name"),
    ("Enter", "Show details"),
    ("Esc", "Go back, or clear the filter"),
    ("Ctrl-Z", "Suspend"),
    ("q Ctrl-C", "Quit"),
];
/// The style of ordinary text.
const PLAIN: Style = Style::new();
/// The style of titles and commands.
const BOLD: Style = PLAIN.add_modifier(Modifier::BOLD);
/// The spaces between two columns.
const GAP: usize = 2;

/// Escapes the characters that control a terminal or reorder text.
pub fn as_text(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\t' => shown.push_str("    "),
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                shown.extend(c.escape_default())
            }
            _ if c.is_control() => shown.extend(c.escape_default()),
            _ => shown.push(c),
        }
    }
    shown
}

fn width_of(text: &str) -> usize {
    Span::raw(as_text(text)).width()
}

/// A screen that is filled from the top.
struct Canvas {
    buffer: Buffer,
    next_line: usize,
    has_colour: bool,
}

impl Canvas {
    /// Writes on the current line. All text passes through here, and is escaped and clipped.
    fn put(&mut self, columns: std::ops::Range<usize>, text: &str, style: Style) {
        let (Ok(x), Ok(y)) = (u16::try_from(columns.start), u16::try_from(self.next_line)) else { return };
        if x < self.buffer.area.width && y < self.buffer.area.height {
            let style = Style { fg: style.fg.filter(|_| self.has_colour), ..style };
            self.buffer.set_stringn(x, y, as_text(text), columns.len(), style);
        }
    }

    fn width(&self) -> usize {
        self.buffer.area.width.into()
    }

    fn line(&mut self, text: &str, style: Style) {
        self.put(0..self.width(), text, style);
        self.next_line += 1;
    }

    fn cells(&mut self, cells: &[String], widths: &[usize], style: Style) {
        let mut start = GAP;
        for (cell, width) in cells.iter().zip(widths) {
            let end = (start + width).min(self.width());
            if width_of(cell) > end.saturating_sub(start) && start < end {
                self.put(start..end - 1, cell, style);
                self.put(end - 1..end, "…", style);
            } else {
                self.put(start..end, cell, style);
            }
            start = end + GAP;
        }
        self.next_line += 1;
    }
}

pub fn draw(state: &State, width: u16, has_colour: bool) -> Buffer {
    let mut canvas = Canvas { buffer: Buffer::empty(Rect::new(0, 0, width, state.height)), next_line: 0, has_colour };
    match &state.warning {
        Some(warning) => canvas.line(&format!("! {warning}"), BOLD.fg(Color::Red)),
        None => canvas.line(&state.title, BOLD),
    }
    let height = state.body_height();
    match &state.mode {
        Mode::Help => {
            let actions =
                ACTIONS.iter().filter(|(key, ..)| state.permits(*key)).map(|(key, _, text)| format!("  {key:<14}{text}"));
            let lines = actions.chain(HELP.iter().map(|(key, text)| format!("  {key:<14}{text}")));
            lines.take(height).for_each(|line| canvas.line(&line, PLAIN));
        }
        Mode::Page(page) => {
            let top = page.top.unwrap_or(usize::MAX).min(page.lines.len().saturating_sub(height));
            for line in page.lines.iter().skip(top).take(height) {
                canvas.line(&String::from_iter(as_text(line).chars().skip(page.left)), PLAIN);
            }
        }
        _ => [Pane::Servers, Pane::Containers, Pane::Events].into_iter().for_each(|pane| draw_pane(&mut canvas, state, pane)),
    }
    canvas.next_line = height + 1;
    canvas.line(&state.command, BOLD);
    canvas.line(&state.notice, PLAIN);
    canvas.line(&keys(state), PLAIN.fg(Color::Cyan));
    canvas.buffer
}

fn draw_pane(canvas: &mut Canvas, state: &State, pane: Pane) {
    let (list, height) = (&state.lists[pane as usize], state.pane_height(pane));
    let (end, has_headings, is_focused) = (canvas.next_line + height, height > HEADING_LINES, pane == state.focus);
    let count = if has_headings { height - HEADING_LINES } else { height };
    if count > 0 {
        let (first, full) = (list.cursor - list.cursor % count, canvas.width());
        let rows: Vec<&Row> = (first..first + count).map_while(|position| list.row(position)).collect();
        let style = if is_focused { BOLD.fg(Color::Cyan) } else { PLAIN };
        let headings: Vec<String> = pane.headings().iter().map(|heading| (*heading).to_owned()).collect();
        let width = |(at, heading): (usize, &String)| {
            let widest = rows.iter().filter_map(|row| row.cells.get(at)).map(|cell| width_of(cell)).max().unwrap_or(0);
            widest.min(if matches!(heading.as_str(), "MESSAGE" | "PROBLEMS") { full } else { full / 3 }).max(heading.len())
        };
        let widths: Vec<usize> = headings.iter().enumerate().map(width).collect();
        if has_headings {
            canvas.line(&format!("─ {} {}", title(state, pane), "─".repeat(full)), style);
            canvas.cells(&headings, &widths, BOLD);
        }
        for (offset, row) in rows.iter().enumerate() {
            let mut style = if row.has_problem { PLAIN.fg(Color::Red) } else { PLAIN };
            if is_focused && first + offset == list.cursor && list.selected().is_some() {
                style = style.add_modifier(Modifier::REVERSED);
                canvas.put(0..full, &format!(">{}", " ".repeat(full)), style);
            }
            canvas.cells(&row.cells, &widths, style);
        }
        match (rows.is_empty(), list.filter.is_empty()) {
            (false, _) => {}
            (true, false) => canvas.line("  Nothing matches. Esc clears the filter.", PLAIN),
            (true, true) => canvas.line("  There are none yet.", PLAIN),
        }
    }
    canvas.next_line = end;
}

fn title(state: &State, pane: Pane) -> String {
    let list = &state.lists[pane as usize];
    let order = list.paging.as_ref().map_or(state.order, |paging| paging.order);
    let name = match pane {
        Pane::Servers => "Servers",
        Pane::Containers => ["Containers by CPU", "Containers by memory", "Containers by name"][order as usize],
        Pane::Events => "Events",
    };
    if let Some(paging) = &list.paging {
        let parts = [
            Some(format!("page {}", paging.page + 1)),
            paging.has_next.then(|| "n next".to_owned()),
            (paging.page > 0).then(|| "p previous".to_owned()),
            (!paging.local_words.is_empty()).then(|| format!("{} on this page only", paging.local_words.join(" "))),
            (!list.filter.is_empty()).then(|| format!("/{}", list.filter)),
        ];
        return format!("{name} ({})", Vec::from_iter(parts.into_iter().flatten()).join(", "));
    }
    let filter = if list.filter.is_empty() { String::new() } else { format!(" of {}, /{}", list.rows.len(), list.filter) };
    format!("{name} ({}{filter})", list.shown.len())
}

fn keys(state: &State) -> String {
    match &state.mode {
        Mode::Lists => {
            let usable = ACTIONS.iter().filter(|(key, ..)| state.target(*key).is_some());
            let actions = Vec::from_iter(usable.map(|(key, name, _)| format!("{key} {name}  "))).concat();
            format!("Tab list  / filter  Enter details  {actions}? help  q quit")
        }
        Mode::Help => "Any key goes back".to_owned(),
        Mode::Filter => format!("/{}_   Enter keep  Esc clear", state.list().filter),
        Mode::Page(page) if page.is_paused() => "Paused   End follow  Arrows scroll  Esc back".to_owned(),
        Mode::Page(_) => "Arrows scroll  Esc back".to_owned(),
        Mode::Scale { job, count } => format!("Instances of {job}, such as 5 or +2: {count}_   Enter run  Esc cancel"),
        Mode::Drain(server) => format!("Move all job instances off {server}? [y/N]"),
    }
}
