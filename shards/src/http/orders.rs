//! `POST /cluster/init` and `POST /cluster/join`: an operator says how a node comes to its cluster.
//!
//! Nodes with `bootstrap = "manual"` wait for one of the two, so both work before a node serves clients.
//! `/cluster/join?address=HOST:PORT` joins two nodes: one that waits, and one of the cluster. Either can be
//! asked, with the Raft address of the other.

use std::rc::Rc;

use net::{HttpRequest, HttpResponse};

use super::parameters;
use crate::shard::nodes::orders::{Orders, Outcome};

/// An order and its parameters.
#[derive(Debug, PartialEq, Eq)]
pub enum Order {
    Init,
    Join(String),
}

impl Order {
    /// `None` if the path is not one of an order.
    pub(crate) fn parse(request: &HttpRequest) -> Option<Result<Order, HttpResponse>> {
        let is_join = match request.path.as_str() {
            "/cluster/init" => false,
            "/cluster/join" => true,
            _ => return None,
        };
        if request.method != "POST" {
            return Some(Err(HttpResponse::text(405, "this is a change: use POST\n")));
        }
        let parameters = parameters::of(request);
        let order = parameters.and_then(|found| match (is_join, found.as_slice()) {
            (false, []) => Ok(Order::Init),
            (false, _) => Err("this request has no parameters".to_owned()),
            (true, [(name, address)]) if name == "address" => Ok(Order::Join(address.clone())),
            (true, _) => {
                Err("the only parameter is address, the HOST:PORT of the other node's Raft port \
                              (9093 unless it is configured)"
                    .to_owned())
            }
        });
        Some(order.map_err(|mistake| HttpResponse::text(400, format!("{mistake}\n"))))
    }

    pub(crate) async fn carry_out(self, orders: Rc<dyn Orders>) -> Outcome {
        match self {
            Order::Init => orders.init().await,
            Order::Join(address) => orders.join(address).await,
        }
    }
}

pub(crate) fn respond(outcome: Outcome) -> HttpResponse {
    match outcome {
        Ok(text) => HttpResponse::text(200, format!("{text}\n")),
        Err(reason) => HttpResponse::text(409, format!("{reason}\n")),
    }
}
