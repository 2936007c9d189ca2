//! Tells the certificates of managers from those of other servers, without any knowledge of the cluster.

use super::{
    authority::{MANAGER_MARK, MARKS_MANAGERS},
    certificates, parse,
};
use x509_parser::x509::X509Name;

/// A request has this extension if its verified client certificate passes as a manager's.
#[derive(Clone, Copy, Debug)]
pub struct ManagerMark;

impl ManagerMark {
    /// Examines a verified certificate. Under a CA of an earlier release, every certificate passes.
    pub(crate) fn of(der: &[u8]) -> Option<Self> {
        let leaf = parse(der).ok()?;
        (has_unit(leaf.subject(), MANAGER_MARK) || !has_unit(leaf.issuer(), MARKS_MANAGERS)).then_some(Self)
    }

    /// Whether only managers pass under each of the CAs in this PEM text.
    pub fn is_required_by(authorities: &str) -> bool {
        let all = certificates(authorities).unwrap_or_default();
        !all.is_empty() && all.iter().all(|der| parse(der).is_ok_and(|one| has_unit(one.subject(), MARKS_MANAGERS)))
    }
}

pub(crate) fn has_unit(name: &X509Name<'_>, unit: &str) -> bool {
    name.iter_organizational_unit().any(|one| one.as_str().is_ok_and(|text| text == unit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Authority, Subject};

    #[test]
    fn only_a_manager_has_the_mark_unless_the_authority_is_old() {
        for (authority, is_old) in [(Authority::create("c").unwrap(), true), (Authority::for_cluster("c", 0).unwrap(), false)] {
            let server =
                authority.issue(&Subject::Server("s1".parse().unwrap()), std::time::Duration::from_secs(60), &[]).unwrap();
            let manager = authority.for_manager(&server, &Default::default()).unwrap();
            assert_eq!([server, manager].map(|one| ManagerMark::of(&one.certificate_der().unwrap()).is_some()), [is_old, true]);
            assert_eq!(ManagerMark::is_required_by(authority.certificate_pem()), !is_old);
        }
    }
}
