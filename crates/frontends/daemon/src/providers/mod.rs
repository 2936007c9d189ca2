//! The providers on a real manager: `spare`, `sandbox`, and programs that speak the provider protocol.

mod process;
mod program;
pub mod sandbox;
mod spare;
mod ssh;

use api::{
    Name,
    resource::fleet::{
        SANDBOX, SPARE,
        protocol::{CreateRequest, Offer, ProviderMachine, VERSION},
    },
};
use control::provider::{Answer, Caller, Failure, Providers};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

/// The providers that run on this machine.
pub struct Local;

/// Sends one request of the provider protocol, and decodes the answer.
async fn call<T: DeserializeOwned>(fleet: &Caller, verb: &str, input: Value) -> Result<T, Failure> {
    let output = match fleet.spec.provider.as_str() {
        SANDBOX => sandbox::ask(verb, input).await?,
        provider => program::run(&program::find(provider)?, verb, &input).await?,
    };
    decode(&output)
}

fn decode<T: DeserializeOwned>(output: &[u8]) -> Result<T, Failure> {
    let invalid = |error| Failure::new(process::hide_credentials(&format!("the answer does not follow the protocol: {error}")));
    serde_json::from_slice(output).map_err(invalid)
}

impl Providers for Local {
    fn describe<'a>(&'a self, fleet: &'a Caller) -> Answer<'a, Offer> {
        match fleet.spec.provider.as_str() {
            SPARE => Box::pin(std::future::ready(spare::describe(&fleet.spec))),
            _ => Box::pin(call(fleet, "describe", json!({ "protocol": VERSION }))),
        }
    }

    fn create<'a>(&'a self, fleet: &'a Caller, request: &'a CreateRequest) -> Answer<'a, ProviderMachine> {
        match fleet.spec.provider.as_str() {
            SPARE => Box::pin(spare::create(fleet, request)),
            _ => Box::pin(call(fleet, "create", json!(request))),
        }
    }

    fn list<'a>(&'a self, fleet: &'a Caller) -> Answer<'a, Vec<ProviderMachine>> {
        match fleet.spec.provider.as_str() {
            SPARE => Box::pin(std::future::ready(spare::list(fleet))),
            _ => Box::pin(call(fleet, "list", json!({ "cluster": fleet.cluster }))),
        }
    }

    fn delete<'a>(&'a self, fleet: &'a Caller, id: &'a str) -> Answer<'a, ()> {
        let input = json!({ "cluster": fleet.cluster, "id": id });
        match fleet.spec.provider.as_str() {
            SPARE => Box::pin(spare::delete(fleet, id)),
            _ => Box::pin(async move { call::<IgnoredAny>(fleet, "delete", input).await.map(drop) }),
        }
    }

    fn install<'a>(&'a self, fleet: &'a Caller, name: &'a Name, address: &'a str) -> Answer<'a, ()> {
        let destination = if address.contains('@') { address.to_owned() } else { format!("root@{address}") };
        match fleet.spec.provider.as_str() {
            SPARE => Box::pin(spare::install(fleet, name)),
            _ => Box::pin(async move { ssh::install(name, &destination, fleet.spec.worker).await }),
        }
    }

    fn run<'a>(&'a self, provider: &'a str, verb: &'a str, input: Value) -> Answer<'a, Value> {
        Box::pin(async move { decode(&program::run(&program::find(provider)?, verb, &input).await?) })
    }
}
