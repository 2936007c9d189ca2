//! Decides which pods a new assignment can affect, so that the workers of the others are not woken.

use model::{
    InstanceId,
    assignment::{Assignment, NetworkAssignment, PodAssignment},
};
use std::collections::BTreeSet;

/// Returns the pods whose next step may differ between two assignments, or `None` if that of any pod may.
pub fn between(old: &Assignment, new: &Assignment) -> Option<BTreeSet<InstanceId>> {
    let Assignment {
        generation: _,
        server: _,
        network,
        networks,
        pods,
        replaced,
        templates,
        volumes,
        given,
        keyring,
        shared,
        names: _,
        routes: _,
        sections: _,
        managers: _,
    } = new;
    let addressing = |network: &NetworkAssignment| (network.subnet, network.range, network.ipv6);
    if addressing(network) != addressing(&old.network)
        || (replaced, volumes, given, keyring, shared) != (&old.replaced, &old.volumes, &old.given, &old.keyring, &old.shared)
    {
        return None;
    }
    let networks_differ = *networks != old.networks;
    let is_edited = |key: &String| old.templates.get(key).is_some_and(|former| Some(former) != templates.get(key));
    let edited: BTreeSet<_> = templates.keys().filter(|key| is_edited(key)).collect();
    let mut affected = new.changed_pods(Some(old));
    if networks_differ || !edited.is_empty() {
        let is_affected = |pod: &PodAssignment| edited.contains(&pod.template) || (networks_differ && !pod.leases.is_empty());
        affected.extend(pods.iter().filter(|(_, pod)| is_affected(pod)).map(|(id, _)| *id));
    }
    Some(affected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use std::sync::Arc;

    fn affected(change: impl FnOnce(&mut Assignment)) -> Option<Vec<u64>> {
        let pods = [1, 2].map(|id| (InstanceId(id), testing::pod("c", 5))).into_iter().collect();
        let old = Assignment { pods, ..testing::assignment(1) };
        let mut new = Assignment { generation: 2, ..old.clone() };
        change(&mut new);
        between(&old, &new).map(|ids| ids.iter().map(|id| id.0).collect())
    }

    #[test]
    fn only_changes_that_a_pod_depends_on_affect_it() {
        assert_eq!(affected(|new| new.network.peers = vec![testing::peer(2)].into()), Some(vec![]));
        assert_eq!(affected(|new| drop(Arc::make_mut(&mut new.names).names.insert("web".into(), vec![]))), Some(vec![]));
        assert_eq!(affected(|new| drop(new.pods.remove(&InstanceId(1)))), Some(vec![1]));
        assert_eq!(affected(|new| new.pods.extend([2, 3].map(|id| (InstanceId(id), testing::pod("c", 6))))), Some(vec![2, 3]));
        assert_eq!(affected(|new| Arc::make_mut(new.templates.get_mut("t1").unwrap()).containers.clear()), Some(vec![1, 2]));
        assert_eq!(affected(|new| new.replaced = true), None);
        assert_eq!(affected(|new| new.network.subnet = new.network.range), None);
    }
}
