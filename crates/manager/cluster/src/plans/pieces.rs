//! Converts between jobs' plans and their keys in the store.
//!
//! Every change to a plan also writes its header, so a guard on the header covers the pieces. A header with entries is a whole
//! plan, as in formats 1 and 2 and in the backup of a single job.

use crate::codec::{DecodeError, decode, decode_name, encode};
use api::{
    Name, Result,
    cluster::store_key,
    plan::{JobPlan, PlanPieces},
};
use bytes::Bytes;
use imbl::OrdMap;
use std::{collections::BTreeMap, sync::Arc};

/// Returns the keys to write so that a job's stored plan changes from `old` to `new`. A key without a value is to be deleted.
pub fn writes(name: &Name, old: Option<&JobPlan>, new: Option<&JobPlan>) -> Result<Vec<(String, Option<Bytes>)>> {
    let (empty, header) = (JobPlan::default(), new.map(|plan| encode(&plan.header())).transpose()?);
    let mut all = vec![(store_key::for_name(store_key::JOB_PLANS, name), header)];
    for (number, piece) in new.unwrap_or(&empty).changed_pieces(old.unwrap_or(&empty)) {
        let value = piece.0.has_entries().then(|| encode(&piece)).transpose()?;
        all.push((format!("{}{name}/{number}", store_key::JOB_PLAN_PIECES), value));
    }
    Ok(all)
}

/// Whether a key holds a header or a piece.
pub fn is_plan_key(key: &str) -> bool {
    key.starts_with(store_key::JOB_PLANS) || key.starts_with(store_key::JOB_PLAN_PIECES)
}

/// Collects the changed headers and pieces of one commit, so that each plan is assembled only once.
#[derive(Default)]
pub struct Assembler {
    headers: Vec<(Name, Option<JobPlan>)>,
    pieces: BTreeMap<Name, PlanPieces>,
}

impl Assembler {
    /// Decodes the new value of a header or piece, which is `None` if it was deleted.
    pub fn add(&mut self, key: &str, value: Option<&[u8]>) -> Result<(), DecodeError> {
        if let Some(name) = key.strip_prefix(store_key::JOB_PLANS) {
            self.headers.push((decode_name(key, name)?, value.map(|bytes| decode(key, bytes)).transpose()?));
        } else if let Some(path) = key.strip_prefix(store_key::JOB_PLAN_PIECES) {
            let (name, number) = path.split_once('/').unwrap_or((path, ""));
            let piece = value.map(|bytes| decode(key, bytes)).transpose()?.unwrap_or_default();
            self.pieces.entry(decode_name(key, name)?).or_default().insert(decode(key, number.as_bytes())?, piece);
        }
        Ok(())
    }

    pub fn apply(mut self, plans: &mut OrdMap<Name, Arc<JobPlan>>) {
        for (name, header) in self.headers {
            let Some(mut plan) = header else {
                plans.remove(&name);
                continue;
            };
            if plan.has_entries() {
                plan.sort();
            } else {
                let old = plans.get(&name).cloned().unwrap_or_default();
                plan = old.with_pieces(&plan, self.pieces.remove(&name).unwrap_or_default());
            }
            plans.insert(name, Arc::new(plan));
        }
    }
}
