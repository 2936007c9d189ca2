//! Overlaps steps that mostly wait, such as probes that must run into their timeout.

/// Calls `work` for all items at once, each on its own thread, and returns the results in the order of the items. A panic in one
/// call is passed on once all have ended.
pub fn in_parallel<T: Send, R: Send>(items: impl IntoIterator<Item = T>, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    std::thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(move || work(item))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_overlap_and_results_keep_their_order() {
        let all_started = std::sync::Barrier::new(3);
        let double = |number| {
            all_started.wait();
            number * 2
        };
        assert_eq!(in_parallel([1, 2, 3], double), [2, 4, 6]);
    }

    #[test]
    #[should_panic(expected = "the second call")]
    fn a_panic_is_passed_on() {
        in_parallel([1, 2], |number| assert!(number == 1, "the second call"));
    }
}
