//! Extracts the shell commands from a documentation page.

use crate::{read, source};

/// The languages of fenced blocks that contain data and no commands.
const DATA_LANGUAGES: &[&str] = &["diff", "dockerfile", "json", "nft", "python", "text", "toml", "yaml"];

/// One shell command from a page.
pub struct Step {
    /// The command's location as `page:line`.
    pub location: String,
    pub line: String,
    /// The expected exit code: 0, unless the line ends with `# exit code N`.
    pub code: i32,
    /// The command's standard input.
    pub input: Option<String>,
    /// The expected standard output, if the line ends with `# prints TEXT`.
    pub output: Option<String>,
}

impl Step {
    fn new(location: String, line: &str) -> Self {
        let code = line.rsplit_once("# exit code ").map_or(0, |(_, code)| code.parse().unwrap());
        let output = line.rsplit_once("# prints ").map(|(_, text)| text.to_owned());
        Self { location, line: line.to_owned(), code, input: None, output }
    }

    /// Returns the step that writes the lines of a block to a file.
    fn write_file(location: String, file: &str, block: &[(String, &str)]) -> Self {
        let content = block.iter().flat_map(|(_, line)| [line, "\n"]).collect();
        Self { input: Some(content), ..Self::new(location, &format!("install -D -m 644 /dev/stdin {file}")) }
    }
}

/// Returns the page's commands in the order in which they must run.
pub fn steps(path: &str) -> Vec<Step> {
    let text = read(path);
    let mut lines = text.lines().zip(1..).map(|(line, number)| (format!("{path}:{number}"), line));
    let (mut steps, mut above) = (Vec::new(), "");
    while let Some((place, line)) = lines.next() {
        assert!(!(above.is_empty() && line.starts_with("    ")), "{place}: use a fenced block");
        if let Some(language) = line.trim_start().strip_prefix("```") {
            assert!(
                language == "sh" || DATA_LANGUAGES.contains(&language),
                "{place}: the language must be sh or one of {DATA_LANGUAGES:?}"
            );
            let block: Vec<_> = lines.by_ref().take_while(|(_, line)| line.trim() != "```").collect();
            if let Some(file) = marker(above, "file: ") {
                steps.push(Step::write_file(place, file, &block));
            } else if language == "sh" && should_run(&place, above) {
                steps.extend(block.into_iter().map(|(place, line)| Step::new(place, line)));
            }
        } else if let Some(hidden) = marker(line, "test: ").filter(|_| should_run(&place, above)) {
            steps.push(Step::new(place, hidden));
        }
        above = line;
    }
    steps
}

fn marker<'a>(line: &'a str, word: &str) -> Option<&'a str> {
    line.strip_prefix("<!-- ")?.strip_prefix(word)?.strip_suffix(" -->")
}

/// Returns whether a code block or a hidden command should be run, according to the marker on the line `above` it.
fn should_run(place: &str, above: &str) -> bool {
    let Some(reason) = marker(above, "not run: ") else { return marker(above, "long").is_none() || lab::is_long() };
    if let Some((_, test)) = reason.split_once("; see ") {
        assert!(source(test).is_file(), "{place}: there is no test {test}");
    }
    false
}
