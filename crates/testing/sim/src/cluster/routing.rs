//! The simulated cloud's floating IP. It obeys every request whatever its epoch, as the least careful provider does.

use crate::os;
use api::{Name, Span, resource::fleet::protocol::AssignRequest};
use control::provider::Failure;
use std::{cell::RefCell, collections::VecDeque, time::Duration};

/// How one call of `assign` misbehaves.
#[derive(Clone, Copy, Debug)]
pub enum AssignFault {
    /// It fails, and may ask for a pause.
    Fails(Option<Span>),
    /// It takes effect only after this time, even if its caller has given up.
    Late(Duration),
}

/// The calls for the floating IP, and their effect.
#[derive(Default)]
pub struct Routing {
    faults: RefCell<VecDeque<AssignFault>>,
    calls: RefCell<Vec<(Duration, AssignRequest)>>,
    holder: RefCell<Option<Name>>,
}

impl Routing {
    /// Lets each of the next calls have one of these faults.
    pub fn inject(&self, faults: impl IntoIterator<Item = AssignFault>) {
        self.faults.borrow_mut().extend(faults);
    }

    /// Returns every call with its time.
    pub fn calls(&self) -> Vec<(Duration, AssignRequest)> {
        self.calls.borrow().clone()
    }

    /// Whether the address is routed to the server `s<number>`.
    pub fn leads_to(&self, number: usize) -> bool {
        self.holder.borrow().as_ref().is_some_and(|holder| holder.as_str() == format!("s{number}"))
    }

    pub(super) async fn assign(&self, request: AssignRequest) -> Result<(), Failure> {
        os::note(format_args!("the leader of epoch {} routes {} to {}", request.epoch, request.address, request.server));
        self.calls.borrow_mut().push((os::elapsed(), request.clone()));
        let fault = self.faults.borrow_mut().pop_front();
        match fault {
            Some(AssignFault::Fails(retry_after)) => return Err(Failure { message: "the API is down".to_owned(), retry_after }),
            Some(AssignFault::Late(delay)) => tokio::time::sleep(delay).await,
            None => {}
        }
        *self.holder.borrow_mut() = Some(request.server);
        Ok(())
    }
}
