//! Builds the tree from the parser's events, and expands aliases and merge keys within the limits.

use super::{Map, Node, Tag, Value, scalar};
use crate::{
    Position,
    limits::{Budget, DOCUMENTS_MAX, KEY_BYTES_MAX, NESTING_MAX},
};
use api::{Error, Result};
use granit_parser::{Event, Parser, ScalarStyle, StrInput};
use std::{collections::BTreeMap, sync::Arc};

/// The kind of file, which determines how its scalars, tags and repeated keys are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Compose,
    Untyped,
    Kubernetes,
}

/// Parses the documents of a file, and leaves out the empty ones.
pub fn parse(text: &str, file: &Arc<str>, budget: &mut Budget) -> Result<Vec<Node>> {
    parse_documents(text, file, budget, Dialect::Compose)
}

/// Parses like [`parse`], for a caller that knows each value's type. Every scalar other than null stays the text that was written,
/// so that `1.10` and `0755` keep their spelling. Custom tags are refused.
pub fn parse_untyped(text: &str, file: &Arc<str>, budget: &mut Budget) -> Result<Vec<Node>> {
    parse_documents(text, file, budget, Dialect::Untyped)
}

/// Parses like [`parse`], but as kubectl does: `yes` and `off` are booleans, and the last of repeated keys counts. A repeated key at
/// the top level is still an error, because it means that a `---` is missing.
pub fn parse_kubernetes(text: &str, file: &Arc<str>, budget: &mut Budget) -> Result<Vec<Node>> {
    parse_documents(text, file, budget, Dialect::Kubernetes)
}

fn parse_documents(text: &str, file: &Arc<str>, budget: &mut Budget, dialect: Dialect) -> Result<Vec<Node>> {
    // A stack may have one document for each object, and one for its name.
    let most = if dialect == Dialect::Compose { DOCUMENTS_MAX } else { api::stack::MAX_OBJECTS + 1 };
    let mut options = granit_parser::Options::default();
    options.block_scalar_eof_without_line_feed = true;
    options.block_scalar_indent_at_least_one = true;
    let parser = Parser::new_from_str_with_options(text, options);
    let mut builder = Builder { parser, text, file, budget, anchors: BTreeMap::new(), dialect };
    let mut documents = Vec::new();
    loop {
        let (event, at) = builder.next()?;
        match event {
            Event::StreamEnd { .. } => return Ok(documents),
            _ if !event.is_node() => {}
            _ if documents.len() == most => {
                return Err(at.error(format!("the file has more than {most} documents")));
            }
            _ => documents.extend(Some(builder.node(&event, &at, 0)?).filter(|node| !node.is_null())),
        }
    }
}

struct Builder<'a> {
    parser: Parser<'a, StrInput<'a>>,
    text: &'a str,
    file: &'a Arc<str>,
    budget: &'a mut Budget,
    anchors: BTreeMap<usize, Node>,
    dialect: Dialect,
}

impl<'a> Builder<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Position)> {
        let position = |marker: &granit_parser::Marker| Position::new(self.file, marker.line(), marker.col() + 1);
        loop {
            match self.parser.next() {
                Some(Ok((event, span))) if event.is_node() || is_end(&event) => return Ok((event, position(&span.start))),
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(self.syntax_error(&position(error.marker()), &error.info())),
                None => return Err(Position::new(self.file, 1, 1).error("invalid YAML: the file ends too early")),
            }
        }
    }

    /// The error for invalid YAML, with a hint if the text around it looks copied from a web page.
    fn syntax_error(&self, at: &Position, cause: &str) -> Error {
        let error = at.error(format!("invalid YAML: {cause}"));
        // The parser notices some mistakes only at the next line that is neither blank nor a comment.
        let has_content = |line: &str| !matches!(line.trim_start_matches(' ').chars().next(), None | Some('#'));
        let lines: Vec<(usize, &str)> =
            (1..).zip(self.text.lines()).take(at.line).filter(|(_, line)| has_content(line)).collect();
        for (number, line) in &lines[lines.len().saturating_sub(2)..] {
            if line.contains('\u{a0}') {
                return error.hint(format!("line {number} contains a no-break space; replace it with an ordinary space"));
            } else if line.starts_with("```") {
                return error.hint(format!("line {number} is a Markdown code fence; remove it"));
            }
        }
        error
    }

    fn node(&mut self, event: &Event, at: &Position, depth: usize) -> Result<Node> {
        check_depth(depth, at)?;
        if let Some(id) = event.alias_id() {
            let node = self.anchors.get(&id).ok_or_else(|| at.error("this alias is inside the value that it refers to"))?;
            self.budget.add(node.size(), at)?;
            check_depth(depth + node.depth(), at)?;
            return Ok(Node { at: at.clone(), ..node.clone() });
        }
        self.budget.add_value(0, at)?;
        let core_tag = event.tag().and_then(|tag| tag.core_suffix());
        if self.dialect == Dialect::Untyped && event.tag().is_some() && core_tag.is_none() {
            return Err(at.error("tags such as !reset have no meaning in this file; put a value that starts with ! in quotes"));
        }
        let value = match event {
            Event::Scalar { value, .. } if matches!(core_tag, Some("int" | "float" | "bool" | "null")) => self.scalar(value),
            Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } if event.tag().is_none() => self.scalar(value),
            Event::Scalar { value, .. } => Value::Text(value.to_string()),
            Event::SequenceStart { .. } => Value::List(self.list(depth)?),
            _ => Value::Map(self.mapping(depth)?),
        };
        let node = match event.tag().map(|tag| tag.parts()) {
            Some(("!", "reset")) => Node { value: Value::Null, at: at.clone(), tag: Tag::Reset },
            Some(("!", "override")) => Node { value, at: at.clone(), tag: Tag::Override },
            _ => Node::new(value, at),
        };
        if let Some(id) = event.anchor_id() {
            self.budget.add(node.size(), at)?;
            self.anchors.insert(id, node.clone());
        }
        Ok(node)
    }

    fn scalar(&self, text: &str) -> Value {
        let value = scalar::resolve(text);
        match (self.dialect, text) {
            (Dialect::Kubernetes, "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON") => Value::Bool(true),
            (Dialect::Kubernetes, "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF") => Value::Bool(false),
            (Dialect::Untyped, _) if value != Value::Null => text.into(),
            _ => value,
        }
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Node>> {
        let mut items = Vec::new();
        loop {
            let (event, at) = self.next()?;
            if is_end(&event) {
                return Ok(items);
            }
            items.extend(Some(self.node(&event, &at, depth + 1)?).filter(|item| item.tag != Tag::Reset));
        }
    }

    fn mapping(&mut self, depth: usize) -> Result<Map> {
        let mut map = Map::new();
        loop {
            let (event, at) = self.next()?;
            if is_end(&event) {
                return apply_merge_key(map);
            }
            let key = self.key(&event, &at, depth + 1)?;
            if let Some(first) = map.get(&key).filter(|_| self.dialect != Dialect::Kubernetes || depth == 0 || key == "<<") {
                return Err(at.error(format!("the key {} is already defined on line {}", at.quote(&key), first.at.line)));
            }
            let (event, value_at) = self.next()?;
            let value = self.node(&event, &value_at, depth + 1)?;
            map.insert(key, Node { at, ..value });
        }
    }

    fn key(&mut self, event: &Event, at: &Position, depth: usize) -> Result<String> {
        let node = self.node(event, at, depth)?;
        let key = event.scalar().map(|(text, _)| text.to_owned()).or_else(|| node.scalar_text());
        let key = key.ok_or_else(|| node.wrong_type("a key", "a string"))?;
        if key.len() > KEY_BYTES_MAX {
            return Err(at.error(format!("the key is longer than {KEY_BYTES_MAX} bytes")));
        }
        Ok(key)
    }
}

fn is_end(event: &Event) -> bool {
    matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. })
}

fn check_depth(depth: usize, at: &Position) -> Result<()> {
    if depth > NESTING_MAX { Err(at.error(format!("values are nested more than {NESTING_MAX} levels deep"))) } else { Ok(()) }
}

/// Replaces the key `<<` by the entries of its mappings. The mapping's own keys win, and then the earlier of the others.
fn apply_merge_key(mut map: Map) -> Result<Map> {
    let sources = match map.remove("<<") {
        None => return Ok(map),
        Some(Node { value: Value::List(sources), .. }) => sources,
        Some(source) => vec![source],
    };
    for source in sources {
        let Value::Map(entries) = source.value else { return Err(source.wrong_type("the value of <<", "a mapping")) };
        for (key, node) in entries {
            match map.get(&key).map(|own| own.tag) {
                None => map.insert(key, node),
                // As in Docker Compose, `!reset` removes what other files and `extends` give, but not what `<<` gives.
                Some(Tag::Reset) if node.tag != Tag::Reset => map.insert(key, Node { tag: Tag::Override, ..node }),
                Some(_) => None,
            };
        }
    }
    Ok(map)
}
