//! Tests of `roost rebalance` and `roost drill`.

mod drill;
mod random_losses;
mod rebalance;
