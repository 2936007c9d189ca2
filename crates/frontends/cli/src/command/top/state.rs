//! The console's state and its reducer. Does no I/O.

use super::lists::{List, Order, Pane, Query, Rights, Snapshot};

/// The lines around the lists or a page: the header, the command, the notice and the keys.
const FRAME_LINES: u16 = 4;
/// The lines above the rows of a list: its title and its headings.
pub const HEADING_LINES: usize = 2;
/// How many columns a page scrolls sideways at once.
const SIDE_STEP: usize = 20;
/// Starts bash, or sh in an image without it.
const SHELL: &str = "command -v bash >/dev/null && exec bash; exec /bin/sh";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Char(char),
    /// A character of pasted text, which is never a command.
    Pasted(char),
    Enter,
    Escape,
    Tab,
    Backspace,
    Up,
    Down,
    Left,
    Right,
    PageUp,
    PageDown,
    Home,
    End,
    Interrupt,
    Suspend,
}

pub enum Input {
    Key(Key),
    Height(u16),
    Snapshot(Snapshot),
    /// Why the lists cannot be updated.
    Outage(String),
    /// The lines of the open page, or why they cannot be updated.
    Page(Result<Vec<String>, String>),
    Finished {
        words: Vec<String>,
        outcome: String,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    Quit,
    Suspend,
    /// [`State::source`] has changed.
    Load,
    /// Run the command with these arguments in the background.
    Run(Vec<String>),
    /// Run it on the terminal.
    Shell(Vec<String>),
}

/// Where the lines of a page come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Why(String),
    Logs(String),
}

#[derive(Default)]
pub struct Page {
    source: Option<Source>,
    /// The lines that follow those of the source.
    fixed: Vec<String>,
    pub lines: Vec<String>,
    /// The first line shown, or `None` to follow the end.
    pub top: Option<usize>,
    pub left: usize,
}

impl Page {
    const fn is_log(&self) -> bool {
        matches!(self.source, Some(Source::Logs(_)))
    }

    pub const fn is_paused(&self) -> bool {
        self.is_log() && self.top.is_some()
    }

    fn scroll(&mut self, key: Key, height: usize) {
        let last = self.lines.len().saturating_sub(height);
        let top = moved(self.top.unwrap_or(last), key, height).min(last);
        self.top = (top < last || !self.is_log()).then_some(top);
        match key {
            Key::Left => self.left = self.left.saturating_sub(SIDE_STEP),
            Key::Right => self.left += SIDE_STEP,
            _ => {}
        }
    }
}

#[derive(Default)]
pub enum Mode {
    #[default]
    Lists,
    Help,
    Filter,
    Page(Page),
    Scale {
        job: String,
        count: String,
    },
    Drain(String),
}

#[derive(Default)]
pub struct State {
    /// The global flags that each command repeats.
    pub flags: Vec<String>,
    pub height: u16,
    pub title: String,
    pub rights: Rights,
    pub warning: Option<String>,
    pub lists: [List; 3],
    pub focus: Pane,
    pub order: Order,
    /// The wanted page of containers, counted from 0.
    pub page: usize,
    pub mode: Mode,
    /// The command line of the current or last action.
    pub command: String,
    pub notice: String,
}

impl State {
    /// Applies one input, and returns what the caller must do.
    pub fn update(&mut self, input: Input) -> Option<Effect> {
        match (input, &mut self.mode) {
            (Input::Key(key), _) => return self.press(key),
            (Input::Height(height), _) => self.height = height,
            (Input::Snapshot(snapshot), _) => {
                (self.title, self.rights, self.warning) = (snapshot.title, snapshot.rights, snapshot.warning);
                self.lists[Pane::Containers as usize].paging = snapshot.paging;
                for (list, rows) in self.lists.iter_mut().zip(snapshot.rows) {
                    list.rows = rows;
                    list.arrange(self.order);
                }
            }
            (Input::Outage(reason), _) => self.warning = Some(format!("reconnecting: {reason}")),
            (Input::Page(Ok(lines)), Mode::Page(page)) if !page.is_paused() => {
                page.lines = lines;
                page.lines.extend_from_slice(&page.fixed);
                self.notice.clear();
            }
            (Input::Page(Ok(_)), _) => {}
            (Input::Page(Err(reason)), _) => self.notice = reason,
            (Input::Finished { words, outcome }, Mode::Lists) => (self.command, self.notice) = (command_line(&words), outcome),
            (Input::Finished { words, outcome }, _) => self.notice = format!("{}: {outcome}", command_line(&words)),
        }
        None
    }

    pub fn source(&self) -> Option<Source> {
        if let Mode::Page(page) = &self.mode { page.source.clone() } else { None }
    }

    pub fn query(&self) -> Query {
        Query { filter: self.lists[Pane::Containers as usize].filter.clone(), order: self.order, page: self.page }
    }

    pub const fn list(&self) -> &List {
        &self.lists[self.focus as usize]
    }

    pub fn body_height(&self) -> usize {
        self.height.saturating_sub(FRAME_LINES).into()
    }

    /// Returns the number of lines of a pane, including its title and headings. The focused pane gets what the others leave.
    pub fn pane_height(&self, pane: Pane) -> usize {
        let quarter = self.body_height() / 4;
        let small = |list: &List| if quarter > HEADING_LINES { (list.rows.len().max(1) + HEADING_LINES).min(quarter) } else { 0 };
        let spare = self.body_height() - self.lists.iter().map(small).sum::<usize>();
        small(&self.lists[pane as usize]) + if pane == self.focus { spare } else { 0 }
    }

    /// Whether the role may use the key of an action.
    pub fn permits(&self, key: char) -> bool {
        match key {
            'l' => self.rights >= Rights::Logs,
            'e' | 's' => self.rights >= Rights::Operate,
            _ => self.rights == Rights::Administer,
        }
    }

    /// Returns what the key of an action would act on, if it can be used now.
    pub fn target(&self, key: char) -> Option<&str> {
        let row = self.list().selected().filter(|_| self.permits(key) && self.body_height() > 0)?;
        match (self.focus, key) {
            (Pane::Containers, 'l' | 'e') | (Pane::Servers, 'd') => Some(&row.name),
            (Pane::Containers, 's') => row.job.as_deref(),
            _ => None,
        }
    }

    fn press(&mut self, key: Key) -> Option<Effect> {
        let key = match (key, &self.mode) {
            (Key::Suspend, _) => return Some(Effect::Suspend),
            (Key::Pasted(text), Mode::Filter | Mode::Scale { .. }) => Key::Char(text),
            (Key::Pasted(_), _) => return None,
            _ => key,
        };
        match (std::mem::take(&mut self.mode), key) {
            (_, Key::Interrupt) => return Some(Effect::Quit),
            (Mode::Lists, _) => return self.press_in_lists(key),
            (Mode::Help, _) | (Mode::Filter, Key::Enter) => {}
            (Mode::Filter, _) => self.edit_filter(key),
            (Mode::Page(_), Key::Escape | Key::Char('q')) => return Some(Effect::Load),
            (Mode::Page(mut page), _) => {
                page.scroll(key, self.body_height());
                self.mode = Mode::Page(page);
            }
            (Mode::Drain(server), Key::Char('y')) => return Some(Effect::Run(self.announce_drain(&server))),
            (Mode::Drain(_), _) | (Mode::Scale { .. }, Key::Escape) => self.command.clear(),
            (Mode::Scale { job, count }, _) => return self.edit_count(job, count, key),
        }
        None
    }

    fn press_in_lists(&mut self, key: Key) -> Option<Effect> {
        match key {
            Key::Char('q') => return Some(Effect::Quit),
            Key::Char(action @ ('l' | 'e' | 's' | 'd')) => return self.act(action),
            Key::Enter => return self.open_details(),
            Key::Char('?') => self.mode = Mode::Help,
            Key::Char('/') => self.mode = Mode::Filter,
            Key::Escape => self.edit_filter(key),
            Key::Tab => self.focus = [Pane::Containers, Pane::Events, Pane::Servers][self.focus as usize],
            Key::Char('o') => {
                self.order = [Order::Memory, Order::Name, Order::Cpu][self.order as usize];
                self.lists[Pane::Containers as usize].arrange(self.order);
                self.turn_to(0);
            }
            Key::Char(letter @ ('n' | 'p')) => {
                let paging = self.list().paging.as_ref()?;
                let page = if letter == 'n' { paging.has_next.then_some(paging.page + 1) } else { paging.page.checked_sub(1) };
                self.turn_to(page?);
            }
            _ => {
                let page = self.pane_height(self.focus).saturating_sub(HEADING_LINES).max(1);
                let list = &mut self.lists[self.focus as usize];
                list.choose(moved(list.cursor, key, page));
            }
        }
        None
    }

    fn turn_to(&mut self, page: usize) {
        self.page = page;
        let list = &mut self.lists[Pane::Containers as usize];
        if list.paging.is_some() {
            (list.cursor, list.chosen) = (0, None);
        }
    }

    fn keep_selection(&mut self) {
        let list = &mut self.lists[self.focus as usize];
        list.choose(list.cursor);
    }

    fn edit_filter(&mut self, key: Key) {
        if self.focus == Pane::Containers {
            self.page = 0;
        }
        let list = &mut self.lists[self.focus as usize];
        match key {
            Key::Char(typed) => list.filter.push(typed),
            Key::Backspace => _ = list.filter.pop(),
            Key::Escape => list.filter.clear(),
            _ => {}
        }
        (list.cursor, list.chosen) = (0, None);
        list.arrange(self.order);
        self.mode = if key == Key::Escape { Mode::Lists } else { Mode::Filter };
    }

    fn edit_count(&mut self, job: String, mut count: String, key: Key) -> Option<Effect> {
        match key {
            Key::Char(digit @ '0'..='9') => count.push(digit),
            Key::Char(sign @ ('+' | '-')) if count.is_empty() => count.push(sign),
            Key::Backspace => _ = count.pop(),
            _ => {}
        }
        let words = self.announce(&["job", "scale", "--detach", &job, if count.is_empty() { "COUNT" } else { &count }]);
        if key == Key::Enter && count.parse::<i64>().is_ok() {
            return Some(Effect::Run(words));
        }
        self.mode = Mode::Scale { job, count };
        None
    }

    fn act(&mut self, key: char) -> Option<Effect> {
        let name = self.target(key)?.to_owned();
        self.keep_selection();
        match key {
            'l' => {
                self.announce(&["logs", "-f", &name]);
                self.mode = Mode::Page(Page { source: Some(Source::Logs(name)), ..Page::default() });
                Some(Effect::Load)
            }
            'e' => Some(Effect::Shell(self.announce(&["exec", "-it", &name, "--", "/bin/sh", "-c", SHELL]))),
            's' => self.edit_count(name, String::new(), Key::Char(key)),
            _ => {
                self.announce_drain(&name);
                self.mode = Mode::Drain(name);
                None
            }
        }
    }

    fn open_details(&mut self) -> Option<Effect> {
        let row = self.list().selected()?;
        let (name, fixed) = (row.name.clone(), row.details(self.focus));
        self.keep_selection();
        let source = if self.focus == Pane::Events {
            self.announce(&["events", "-o", "wide"]);
            None
        } else {
            self.announce(&["why", &name]);
            Some(Source::Why(name))
        };
        self.mode = Mode::Page(Page { source, lines: fixed.clone(), fixed, top: Some(0), left: 0 });
        Some(Effect::Load)
    }

    fn announce_drain(&mut self, server: &str) -> Vec<String> {
        self.announce(&["server", "drain", "--detach", server])
    }

    /// Shows a command, and returns all its arguments.
    fn announce(&mut self, words: &[&str]) -> Vec<String> {
        let words: Vec<String> = self.flags.iter().cloned().chain(words.iter().map(|word| (*word).to_owned())).collect();
        (self.command, self.notice) = (command_line(&words), String::new());
        words
    }
}

fn command_line(words: &[String]) -> String {
    format!("$ roost {}", shlex::try_join(words.iter().map(String::as_str)).unwrap_or_default())
}

/// Returns the position after a key. The caller applies the upper limit.
const fn moved(position: usize, key: Key, page: usize) -> usize {
    match key {
        Key::Up | Key::Char('k') => position.saturating_sub(1),
        Key::Down | Key::Char('j') => position + 1,
        Key::PageUp => position.saturating_sub(page),
        Key::PageDown => position + page,
        Key::Home | Key::Char('g') => 0,
        Key::End | Key::Char('G') => usize::MAX,
        _ => position,
    }
}
