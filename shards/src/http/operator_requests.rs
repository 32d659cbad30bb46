//! `POST /cluster/init` and `POST /cluster/join`: an operator says how a node comes to its cluster.
//!
//! Nodes with `bootstrap = "manual"` wait for one of the two, so both work before a node serves clients.
//! `/cluster/join?address=HOST:PORT` joins two nodes: one that waits, and one of the cluster. Either can be
//! asked, with the Raft address of the other.

use std::rc::Rc;

use net::{HttpRequest, HttpResponse};

use super::parameters;
use crate::shard::nodes::operator_requests::{OperatorRequestHandler, Outcome};

/// A request and its parameters.
#[derive(Debug, PartialEq, Eq)]
pub enum OperatorRequest {
    Init,
    Join(String),
}

impl OperatorRequest {
    /// `None` if the path is neither of the two.
    pub(crate) fn parse(request: &HttpRequest) -> Option<Result<OperatorRequest, HttpResponse>> {
        let is_join = match request.path.as_str() {
            "/cluster/init" => false,
            "/cluster/join" => true,
            _ => return None,
        };
        if request.method != "POST" {
            return Some(Err(HttpResponse::text(405, "this is a change: use POST\n")));
        }
        let parameters = parameters::of(request);
        let operator_request = parameters.and_then(|found| match (is_join, found.as_slice()) {
            (false, []) => Ok(OperatorRequest::Init),
            (false, _) => Err("this request has no parameters".to_owned()),
            (true, [(name, address)]) if name == "address" => {
                Ok(OperatorRequest::Join(address.clone()))
            }
            (true, _) => {
                Err("the only parameter is address, the HOST:PORT of the other node's Raft port \
                              (9093 unless it is configured)"
                    .to_owned())
            }
        });
        Some(operator_request.map_err(|mistake| HttpResponse::text(400, format!("{mistake}\n"))))
    }

    pub(crate) async fn carry_out(self, handler: Rc<dyn OperatorRequestHandler>) -> Outcome {
        match self {
            OperatorRequest::Init => handler.init().await,
            OperatorRequest::Join(address) => handler.join(address).await,
        }
    }
}

pub(crate) fn respond(outcome: Outcome) -> HttpResponse {
    match outcome {
        Ok(text) => HttpResponse::text(200, format!("{text}\n")),
        Err(reason) => HttpResponse::text(409, format!("{reason}\n")),
    }
}
