//! Keeps the stored explanations of a job's waiting slots from changing all at once.
//!
//! An explanation has figures, such as the largest free memory, that any change to the cluster can alter.

use api::plan::{WaitReason, WaitReasons, Waiting};
use std::collections::HashMap;

/// The number of slots that store the same explanation. They fit into the 64 KiB that one change may write.
const MAX_REPEATED: usize = 1_000;

/// Once [`MAX_REPEATED`] slots give the same reason for waiting, replaces it in later slots with one that refers to them.
pub(crate) fn abridge_waiting(waiting: &mut [Waiting]) {
    if waiting.len() <= MAX_REPEATED {
        return;
    }
    let mut seen: HashMap<WaitReasons, usize> = HashMap::new();
    for one in waiting.iter_mut().filter(|one| !one.paused) {
        match seen.get_mut(&one.reasons) {
            Some(&mut MAX_REPEATED) => one.reasons = WaitReason::AsAbove.into(),
            Some(count) => *count += 1,
            None => drop(seen.insert(one.reasons.clone(), 1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::plan::JobPlan;

    #[test]
    fn a_new_explanation_for_all_slots_changes_less_than_64_kib() {
        let [old, new] = ["11G", "12G"].map(|free| {
            let reason =
                |slot| if slot == 5_000 { "its own".to_owned() } else { format!("not enough memory (largest free: {free})") };
            let mut waiting: Vec<_> = (1..=100_000)
                .map(|slot| Waiting { slot, reasons: vec![reason(slot)].into(), after: None, paused: false })
                .collect();
            abridge_waiting(&mut waiting);
            JobPlan { waiting, ..JobPlan::default() }
        });
        assert!(serde_json::to_vec(&new.changed_pieces(&old)).unwrap().len() < 64 * 1024);
        assert!(new.waiting[999].reasons[0].to_string().contains("12G"));
        assert_eq!(new.waiting[1_000].reasons[0], WaitReason::AsAbove);
        assert_eq!(new.waiting[4_999].reasons.lines(), ["its own"]);
    }
}
