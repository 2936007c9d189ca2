//! Reads the sentences of releases up to 0.2.0, which sent no code with them. No other module may match on the text of Roost's
//! messages, and `cargo xtask tidy` checks that.
//!
//! *Invariant:* the texts here are those that were released. They do not follow later changes of wording.

use crate::problem::{Problem, ProblemCode};

/// The headings of problems, which a description follows.
const HEADINGS: [(&str, ProblemCode); 5] = [
    ("the disk of this server is nearly full: ", ProblemCode::DiskNearlyFull),
    ("cannot reserve space on the disk: ", ProblemCode::DiskReserveFailed),
    ("network: ", ProblemCode::NetworkFailed),
    ("key rotation: ", ProblemCode::KeyRotationFailed),
    ("cannot write the lease of a volume: ", ProblemCode::LeaseNotWritten),
];
/// The beginnings of problems that have no heading.
const BEGINNINGS: [(&str, ProblemCode); 2] = [
    ("the host's firewall drops by default ", ProblemCode::HostFirewall),
    ("has containers that the recovered store does not know", ProblemCode::StrayContainers),
];

/// Converts a sentence in an older agent's report. Any other than the known ones gets the code `Unknown`, whose text only callers
/// that see all projects may read.
pub fn server_problem(sentence: &str) -> Problem {
    let headed = HEADINGS.into_iter().find_map(|(heading, code)| Some((code, sentence.strip_prefix(heading)?)));
    let whole = BEGINNINGS.into_iter().find(|(start, _)| sentence.starts_with(*start)).map(|(_, code)| (code, sentence));
    let (code, detail) = headed.or(whole).unwrap_or((ProblemCode::Unknown, sentence));
    Problem::new(code).with_detail(detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_agents_problem_keeps_its_sentence_and_its_audience() {
        let disk = "the disk of this server is nearly full: less than 1 GiB or 1000 files are left";
        let reserve = "cannot reserve space on the disk: read-only file system";
        let firewall = "the host's firewall drops by default in table ip filter, chain FORWARD: accept forwarding";
        let strays = "has containers that the recovered store does not know, see: roost cluster strays";
        for (sentence, code, shown) in [
            (disk, ProblemCode::DiskNearlyFull, disk),
            (reserve, ProblemCode::DiskReserveFailed, reserve),
            (firewall, ProblemCode::HostFirewall, firewall),
            (strays, ProblemCode::StrayContainers, strays),
            ("network: no link for web", ProblemCode::NetworkFailed, "network: (hidden)"),
            ("key rotation: no key", ProblemCode::KeyRotationFailed, "key rotation: (hidden)"),
            (
                "cannot write the lease of a volume: db",
                ProblemCode::LeaseNotWritten,
                "cannot write the lease of a volume: (hidden)",
            ),
            ("volume db failed", ProblemCode::Unknown, "(hidden)"),
            ("volume db: the disk of this server is nearly full: {space}", ProblemCode::Unknown, "(hidden)"),
        ] {
            let problem = server_problem(sentence);
            assert_eq!((problem.code, problem.to_string()), (code, sentence.to_owned()));
            assert_eq!(problem.redacted().to_string(), shown);
        }
        assert_eq!(Problem::new(ProblemCode::StrayContainers).to_string(), strays);
    }
}
