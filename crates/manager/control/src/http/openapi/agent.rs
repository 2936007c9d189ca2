//! The API operations for agents.

use super::operation::{Operation, get, post};
use crate::http::agent::AddressQuery;
use api::{
    Name,
    assignment::{Assignment, delta::AssignmentUpdate},
    report::{
        Report,
        delta::{ReportReceipt, ReportUpdate},
    },
    view::{Hello, HelloResponse},
};

pub const OPERATIONS: &[Operation] = &[
    post("/v1/agent/hello", "agent_hello", "Report the calling server's facts, address and data")
        .query::<AddressQuery>()
        .request_body::<Hello>()
        .json_response::<HelloResponse>(),
    get("/v1/agent/assignment", "agent_assignment", "Stream the calling server's full assignment on every change")
        .lines::<Assignment>(),
    get("/v1/agent/assignment/updates", "agent_assignment_updates", "Stream the calling server's assignment, then its deltas")
        .lines::<AssignmentUpdate>(),
    get("/v1/agent/calls", "agent_calls", "Stream callback requests for a server that accepts no inbound connection")
        .lines::<u64>(),
    post("/v1/agent/calls/{call}", "agent_answer", "Answer a callback request; the connection then carries the agent's API")
        .upgrades(),
    post("/v1/agent/relay/{name}", "agent_relay", "Connect to an agent that accepts no inbound connection").upgrades(),
    get("/v1/agent/holders/{digest}", "agent_holders", "List the servers that can send an image to the caller")
        .json_response::<Vec<Name>>(),
    get("/v1/agent/images/{name}", "agent_images", "List the images that a worker may fetch").json_response::<Vec<String>>(),
    get("/v1/agent/key", "agent_key", "Get the keys that decrypt secrets").json_response::<String>(),
    post("/v1/agent/renew", "agent_renew", "Renew the calling server's certificate from a signing request")
        .request_body::<String>()
        .json_response::<String>(),
    post("/v1/agent/report", "agent_report", "Report the calling server's state").request_body::<Report>().json_response::<()>(),
    post("/v1/agent/report/updates", "agent_report_update", "Report the calling server's state, or a delta of it")
        .request_body::<ReportUpdate>()
        .json_response::<ReportReceipt>(),
];
