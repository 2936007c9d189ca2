//! Drains, faults and pauses.

use super::{Draw, Kind, kind};
use crate::user_histories::step::{Action, Fault, Step};

/// It soon follows each loss of power.
pub const POWER_ON: Kind = kind("power on", 0, |_| fault(Fault::PowerOn));

/// They soon follow each drain and cordon, because a closed server makes many steps fail.
pub const REOPEN: [Kind; 2] =
    [kind("server undrain", 0, |draw| reopen(draw, "drain")), kind("server uncordon", 0, |draw| reopen(draw, "cordon"))];

pub const KINDS: &[Kind] = &[
    kind("wait", 1, |draw| fault(Fault::Wait(draw.number(10..=90)))),
    kind("server drain", 2, |draw| Some(Step::roost(format!("server drain {} --detach", close(draw, "drain")?)))),
    kind("server cordon", 1, |draw| Some(Step::roost(format!("server cordon {}", close(draw, "cordon")?)))),
    kind("rebalance", 1, |_| Some(Step::roost("rebalance"))),
    kind("power off", 2, |draw| fault(Fault::PowerOff(running_server(draw).filter(|name| name != "s1")?))),
    kind("reboot", 1, |draw| fault(Fault::Reboot(running_server(draw)?))),
    kind("kill an agent", 1, |draw| fault(Fault::KillAgent(running_server(draw)?))),
    kind("kill the manager", 1, |_| fault(Fault::KillManager)),
    kind("kill the manager at a commit", 2, |draw| fault(Fault::KillManagerAtCommit(draw.number(1..=4)))),
];

fn fault(fault: Fault) -> Option<Step> {
    Some(Step::new(Action::Fault(fault)))
}

/// Returns a server, unless one is off.
fn running_server(draw: &Draw) -> Option<String> {
    draw.world.servers_off.is_empty().then(|| draw.server())
}

fn close(draw: &Draw, verb: &str) -> Option<String> {
    draw.remember(format!("{verb}/{}", draw.server())).split_once('/').map(|(_, server)| server.to_owned())
}

fn reopen(draw: &Draw, verb: &str) -> Option<Step> {
    let server = draw.recall(&format!("{verb}/"))?;
    draw.user.notes.borrow_mut().remove(&format!("{verb}/{server}"));
    Some(Step::roost(format!("server un{verb} {server}")))
}
