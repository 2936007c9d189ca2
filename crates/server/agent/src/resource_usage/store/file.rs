//! The format of a step's file: a line of JSON for the step, a line with the key and the JSON of each row, and an end mark. A
//! reader parses only the rows that it needs, and a damaged row does not affect the others.

use model::{collections::Order as _, report::history::Step};
use std::{cmp::Reverse, collections::BTreeMap};

/// The size limit of a file, which holds about 800 jobs and containers.
pub const BYTES_MAX: usize = 128 << 10;
/// The last line of a file that has all rows of its step.
const END: &str = "end\n";

/// Encodes a step. If not all rows fit, those of the objects that were measured for the shortest time are left out.
pub fn encode(step: &Step) -> serde_json::Result<String> {
    let mut text = serde_json::to_string(&Step { rows: BTreeMap::new(), ..*step })? + "\n";
    let mut rows = Vec::from_iter(&step.rows);
    rows.order_by_key(|(key, row)| {
        (!key.starts_with("server/"), Reverse(row.minutes.count_ones()), key.starts_with("container/"))
    });
    for (key, row) in rows {
        let line = format!("{key} {}\n", serde_json::to_string(row)?);
        if text.len() + line.len() + END.len() > BYTES_MAX {
            return Ok(text);
        }
        text += &line;
    }
    Ok(text + END)
}

/// Decodes a step with the wanted rows. Returns `None` if the first line is damaged.
pub fn decode(bytes: &[u8], is_wanted: &dyn Fn(&str) -> bool) -> Option<Step> {
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.lines();
    let mut step: Step = serde_json::from_slice(lines.next()?.as_bytes()).ok()?;
    step.is_incomplete |= !text.ends_with(END);
    for (key, row) in lines.filter_map(|line| line.split_once(' ')).filter(|(key, _)| is_wanted(key)) {
        match serde_json::from_slice(row.as_bytes()) {
            Ok(row) => drop(step.rows.insert(key.to_owned(), row)),
            Err(_) => step.is_incomplete = true,
        }
    }
    Some(step)
}
