//! A reference to a part of the simulation, for the implementations of traits that require `Send` and so cannot hold an `Rc`.

use std::{
    any::Any,
    cell::RefCell,
    marker::PhantomData,
    rc::{Rc, Weak},
};

thread_local! {
    static TARGETS: RefCell<Vec<Weak<dyn Any>>> = const { RefCell::new(Vec::new()) };
}

/// A weak reference that is valid on the run's thread.
pub struct Handle<T>(usize, PhantomData<fn() -> T>);

impl<T: 'static> Handle<T> {
    pub fn new(target: Weak<T>) -> Self {
        TARGETS.with_borrow_mut(|targets| {
            targets.push(target);
            Self(targets.len() - 1, PhantomData)
        })
    }

    /// Returns the target, unless it has been dropped.
    pub fn get(&self) -> Option<Rc<T>> {
        TARGETS.with_borrow(|targets| targets.get(self.0)?.upgrade())?.downcast().ok()
    }
}
