//! Summarises the sizes of files and functions, and compares them with the project's targets.

use std::fmt;

/// The length of one file or function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Size {
    pub lines: usize,
    /// The file's path, followed by the function's name if this is a function.
    pub name: String,
}

/// The lengths of all measured files and functions.
#[derive(Default)]
pub struct Stats {
    /// The length of each file, excluding its tests.
    pub files: Vec<Size>,
    pub functions: Vec<Size>,
}

/// Target sizes in lines. Unlike the hard limits, exceeding them does not fail the check.
struct Targets {
    median: usize,
    /// The target for the 90th percentile.
    p90: usize,
}

const FILE_TARGETS: Targets = Targets { median: 150, p90: 400 };
const FUNCTION_TARGETS: Targets = Targets { median: 9, p90: 40 };

/// Returns the given percentile of the line counts, by the nearest-rank method, or `None` if there are no sizes.
fn percentile(sizes: &[Size], percent: usize) -> Option<usize> {
    let mut lines: Vec<_> = sizes.iter().map(|size| size.lines).collect();
    lines.sort_unstable();
    let rank = (lines.len() * percent).div_ceil(100).max(1);
    lines.get(rank - 1).copied()
}

fn write_summary(f: &mut fmt::Formatter<'_>, what: &str, sizes: &[Size], targets: &Targets) -> fmt::Result {
    let largest = sizes.iter().max_by_key(|size| size.lines);
    let (Some(median), Some(most), Some(largest)) = (percentile(sizes, 50), percentile(sizes, 90), largest) else {
        return writeln!(f, "no {what}");
    };
    let judge = |found: usize, aim: usize| if found > aim { format!("{found} (aim: {aim})") } else { found.to_string() };
    let (median, most) = (judge(median, targets.median), judge(most, targets.p90));
    let count = sizes.len();
    writeln!(f, "{count} {what}: median {median} lines, 90th percentile {most}, largest {} ({})", largest.lines, largest.name)
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_summary(f, "files", &self.files, &FILE_TARGETS)?;
        write_summary(f, "functions", &self.functions, &FUNCTION_TARGETS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(lines: &[usize]) -> Vec<Size> {
        lines.iter().map(|&lines| Size { lines, name: format!("n{lines}") }).collect()
    }

    #[test]
    fn percentiles() {
        let ten = sizes(&[10, 9, 8, 7, 6, 5, 4, 3, 2, 1]);
        assert_eq!((percentile(&ten, 50), percentile(&ten, 90), percentile(&ten, 100)), (Some(5), Some(9), Some(10)));
        assert_eq!(percentile(&sizes(&[7]), 50), Some(7));
        assert_eq!(percentile(&[], 50), None);
    }

    #[test]
    fn sizes_over_their_target_are_marked() {
        let stats = Stats { files: sizes(&[10, 20, 500]), functions: sizes(&[10, 12]) };
        insta::assert_snapshot!(stats, @r"
        3 files: median 20 lines, 90th percentile 500 (aim: 400), largest 500 (n500)
        2 functions: median 10 (aim: 9) lines, 90th percentile 12, largest 12 (n12)
        ");
    }
}
