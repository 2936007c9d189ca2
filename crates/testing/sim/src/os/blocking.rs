//! Runs blocking work on the simulation's thread. Each piece of work has its own stack, so it can be suspended where a real
//! thread would wait.

use super::{choose, fail};
use corosensei::{Coroutine, CoroutineResult, Yielder, stack::DefaultStack};
use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    mem::ManuallyDrop,
    pin::Pin,
    ptr::NonNull,
    task::{Context, Poll, Waker},
};

/// The stack size of blocking work. Only the pages that are used take memory.
const STACK_BYTES: usize = 4 << 20;
/// The percentage of blocking work that is delayed before it starts. The delays reorder concurrent work, and let a crash fall
/// between two steps of one action.
const DELAYED_PERCENT: u64 = 15;

/// The means to suspend a piece of work, and the waker of its task.
type Running = (NonNull<Yielder<Waker, ()>>, Waker);

thread_local! {
    static RUNNING: Cell<Option<Running>> = const { Cell::new(None) };
    static SPARE_STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
}

/// Runs the work to its end. If the future is dropped, the work's destructors do not run, as in a process that is killed.
pub async fn run(work: Box<dyn FnOnce() + Send>) {
    if let Some(delay) = choose(|random| random.chance(DELAYED_PERCENT).then(|| random.millis(1..=5))) {
        tokio::time::sleep(delay).await;
    }
    let stack = match SPARE_STACKS.with_borrow_mut(Vec::pop).map_or_else(|| DefaultStack::new(STACK_BYTES), Ok) {
        Ok(stack) => stack,
        Err(error) => return fail(format!("cannot allocate a stack: {error}")),
    };
    let mut coroutine = ManuallyDrop::new(Coroutine::with_stack(stack, move |yielder: &Yielder<Waker, ()>, waker| {
        RUNNING.set(Some((NonNull::from(yielder), waker)));
        let _clear = ClearOnDrop;
        work();
    }));
    poll_fn(|cx| match coroutine.resume(cx.waker().clone()) {
        CoroutineResult::Yield(()) => Poll::Pending,
        CoroutineResult::Return(()) => Poll::Ready(()),
    })
    .await;
    SPARE_STACKS.with_borrow_mut(|spare| spare.push(ManuallyDrop::into_inner(coroutine).into_stack()));
}

struct ClearOnDrop;

impl Drop for ClearOnDrop {
    fn drop(&mut self) {
        RUNNING.set(None);
    }
}

/// Suspends the calling work until the future has finished.
///
/// # Panics
/// If the caller is an async task, which must not block.
pub fn block_on(mut future: Pin<&mut dyn Future<Output = ()>>) {
    let Some((yielder, mut waker)) = RUNNING.take() else { panic!("an async task blocks its thread") };
    while future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        // SAFETY: `RUNNING` is set only while the yielder's coroutine runs, so this code is on that coroutine's stack.
        waker = unsafe { yielder.as_ref() }.suspend(());
    }
    RUNNING.set(Some((yielder, waker)));
}
