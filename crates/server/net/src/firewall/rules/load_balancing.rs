//! Renders the load balancing of a published port over its backends. This module does no I/O.

use model::{assignment::Backend, collections::Order as _, spec::Spread};
use std::net::SocketAddrV4;

/// The maximum number of entries in one cycle of the weighted round-robin. Larger total weights are scaled down, because each
/// entry is one element of a map in the kernel.
const TURNS_MAX: u64 = 8192;

/// Renders the `dnat` statement, which picks backends round-robin or by a hash of the client's address.
pub fn spread(backends: &[Backend], how: Spread) -> String {
    if let [only] = backends {
        return format!("dnat ip to {}", only.address);
    }
    let turns: Vec<_> =
        weighted_round(backends).iter().enumerate().map(|(i, to)| format!("{i} : {} . {}", to.ip(), to.port())).collect();
    format!("dnat ip addr . port to {}", choice(&turns, how))
}

/// Renders the expression that chooses the address of a backend, without its port.
pub fn spread_addresses(backends: &[Backend], how: Spread) -> String {
    if let [only] = backends {
        return only.address.ip().to_string();
    }
    choice(&weighted_round(backends).iter().enumerate().map(|(i, to)| format!("{i} : {}", to.ip())).collect::<Vec<_>>(), how)
}

fn choice(turns: &[String], how: Spread) -> String {
    let number = if how == Spread::Source { "jhash ip saddr" } else { "numgen inc" };
    format!("{number} mod {} map {{ {} }}", turns.len(), turns.join(", "))
}

/// Returns the order of backends in one cycle of the weighted round-robin. Each backend appears as often as its weight, evenly
/// spaced, so that one with a high weight gets no bursts.
fn weighted_round(backends: &[Backend]) -> Vec<SocketAddrV4> {
    let weight = |backend: &Backend| u64::from(backend.weight.get());
    let total = backends.iter().map(weight).sum::<u64>().max(TURNS_MAX);
    let places = |backend: &Backend| {
        let (count, address) = ((weight(backend) * TURNS_MAX / total).max(1), backend.address);
        (0..count).map(move |turn| ((2 * turn + 1) * TURNS_MAX / count, address))
    };
    let mut turns: Vec<_> = backends.iter().flat_map(places).collect();
    turns.order_by_key(|(place, _)| *place);
    turns.into_iter().map(|(_, address)| address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(weights: &[u16]) -> Vec<u16> {
        let backend = |(weight, port)| format!("10.0.0.1:{port} weight={weight}").parse().unwrap();
        weighted_round(&weights.iter().zip(1..).map(backend).collect::<Vec<_>>()).iter().map(SocketAddrV4::port).collect()
    }

    #[test]
    fn turns_follow_the_weights_and_are_interleaved() {
        assert_eq!(round(&[1, 1, 1]), [1, 2, 3]);
        assert_eq!(round(&[3, 2]), [1, 2, 1, 2, 1]);
    }

    #[test]
    fn large_weights_are_scaled_down_and_no_backend_is_lost() {
        let round = round(&[60_000, 30_000, 1]);
        assert_eq!([1, 2, 3].map(|port| round.iter().filter(|turn| **turn == port).count()), [5461, 2730, 1]);
    }
}
