//! Reads the sentences of releases up to 0.2.0, which sent no code with them. No other module may match on the text of Roost's
//! messages, and `cargo xtask tidy` checks that.
//!
//! *Invariant:* the texts here are those that were released. They do not follow later changes of wording.

use crate::{
    error::{DeniedAccess, Error, FailedCommand, Kind, Reason},
    problem::{Problem, ProblemCode},
};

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

/// Returns the reason that an older agent omits from the error of a pull, a push or a login.
pub fn registry_reason(error: &Error) -> Option<Reason> {
    if error.message.starts_with("no image ") {
        return Some(Reason::NotInRegistry);
    }
    error.message.contains("--insecure").then_some(Reason::InsecureRegistry)
}

/// Returns the facts that an older agent gives only in the message of a registry's refusal.
pub fn denied_access(error: &Error) -> Option<DeniedAccess> {
    let (registry, rest) = error.message.strip_prefix("registry ")?.split_once(" denies access to ")?;
    let (image, rest) = rest.split_once(": it does not exist there, or needs a login (roost login)")?;
    let image = (image != "the image").then(|| image.to_owned());
    Some(DeniedAccess { registry: registry.to_owned(), image, said: rest.strip_prefix("; it says: ").map(str::to_owned) })
}

/// Returns the digest of the layer that an older agent names only in the description of a transfer.
pub fn transferred_layer(description: &str) -> Option<&str> {
    description.strip_prefix("layer ")
}

/// Returns the command that an older agent names only in the message of a failed build.
pub fn failed_command(error: &Error) -> Option<FailedCommand> {
    let (step, code) = error.message.rsplit_once(" ended with exit code ")?;
    let (place, instruction) = step.split_once(": ")?;
    Some(FailedCommand { place: place.to_owned(), instruction: instruction.to_owned(), exit_code: code.parse().ok()? })
}

/// Whether a manager has refused a stack because it is too old to keep the stack's files.
pub fn is_stack_source_refused(error: &Error) -> bool {
    error.kind == Kind::Usage && error.message.contains("unknown field `source`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_agents_errors_are_recognised() {
        let reason = |message: &str| registry_reason(&Error::failed(message));
        assert_eq!(reason("no image web:2 in registry r.test"), Some(Reason::NotInRegistry));
        assert_eq!(reason("r.test does not speak TLS: allow plain HTTP with --insecure"), Some(Reason::InsecureRegistry));
        assert_eq!(reason("r.test does not answer"), None);

        let command = failed_command(&Error::failed("Dockerfile:2: RUN echo a: b ended with exit code 3")).unwrap();
        assert_eq!(
            (command.place.as_str(), command.instruction.as_str(), command.exit_code),
            ("Dockerfile:2", "RUN echo a: b", 3)
        );
        assert_eq!(failed_command(&Error::failed("Dockerfile:2: RUN true ended with an unknown exit code")), None);
    }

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
