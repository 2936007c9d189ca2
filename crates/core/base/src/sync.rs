//! Ignores lock poisoning, so that a lock stays usable after a thread panicked while holding it.

use std::sync::{LockResult, PoisonError};

/// An extension trait for the results of `Mutex`, `RwLock` and `Condvar` operations that ignores poisoning.
pub trait IgnorePoison<T> {
    /// Returns the guard or value even if the lock is poisoned, so that a panic in one thread does not spread to all others.
    fn ignore_poison(self) -> T;
}

impl<T> IgnorePoison<T> for LockResult<T> {
    fn ignore_poison(self) -> T {
        self.unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{panic::catch_unwind, sync::Mutex};

    #[test]
    fn a_poisoned_mutex_keeps_its_value() {
        let mutex = Mutex::new(1);
        let panicked = catch_unwind(|| {
            let mut value = mutex.lock().unwrap();
            *value = 2;
            panic!("the thread fails while it holds the lock");
        });
        assert!(panicked.is_err() && mutex.is_poisoned());
        assert_eq!(*mutex.lock().ignore_poison(), 2);
    }
}
