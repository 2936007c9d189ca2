//! Shortens the last lines of a container's output, so that a report with a thousand failed pods still fits into one request.

/// The most bytes of JSON that one line may take, and that all lines may take together.
const MAX_LINE_BYTES: usize = 1_024;
const MAX_BYTES: usize = 3_072;

/// Returns the beginnings of as many of the last lines as fit.
pub fn excerpt(lines: &[String]) -> Vec<String> {
    let mut room = MAX_BYTES;
    let fitting = lines.iter().rev().map(|line| shorten(line)).map_while(|line| {
        room = room.checked_sub(line.chars().map(json_size).sum())?;
        Some(line)
    });
    let mut kept: Vec<String> = fitting.collect();
    kept.reverse();
    kept
}

fn shorten(line: &str) -> String {
    let mut size = 0;
    let excess = line.find(|character| {
        size += json_size(character);
        size > MAX_LINE_BYTES
    });
    excess.map_or_else(|| line.to_owned(), |end| format!("{}…", &line[..end]))
}

/// Returns the most bytes that a character takes in a JSON string.
const fn json_size(character: char) -> usize {
    match character {
        '\0'..' ' => 6,
        '"' | '\\' => 2,
        other => other.len_utf8(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_output_is_cut_and_its_end_is_kept() {
        let usual = vec!["x".repeat(300); 10];
        assert_eq!(excerpt(&usual), usual);
        for text in ["x", "é", "\u{1}", "\""] {
            let kept = excerpt(&[vec![text.repeat(1 << 20); 9], vec!["fatal".to_owned()]].concat());
            assert!(serde_json::to_vec(&kept).unwrap().len() < 3_200);
            assert!(kept[0].starts_with(text) && kept[0].ends_with('…') && kept.last().unwrap() == "fatal");
            assert_eq!(excerpt(&kept), kept);
        }
    }
}
