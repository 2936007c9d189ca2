//! The Kubernetes API. It decodes requests, calls the service layer and encodes the results, and holds no rules.

mod call;
mod observed;
mod reviews;
mod streams;

use call::Call;
