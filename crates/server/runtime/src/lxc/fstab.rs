//! Formats LXC mount entries as fstab(5) lines.

/// Formats one mount entry. The target is relative to the container's root.
pub fn line(source: &str, target: &str, kind: &str, options: &str) -> String {
    format!("{} {} {kind} {} 0 0", escape(source), escape(target.trim_start_matches('/')), escape(options))
}

/// Escapes spaces, tabs and backslashes as fstab(5) requires.
fn escape(text: &str) -> String {
    text.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011")
}
