//! One node of one or several shards in a simulation, and clients that speak the wire format.

mod back_pressure;
mod busy_disk;
mod consumers;
mod deleted_topics;
mod devices;
mod fetch;
mod idempotence;
mod listings;
mod one_node;
mod pipelining;
mod produce;
mod scaling;
mod secured;
mod talk;
mod waiting_clients;
