//! Recognises the client libraries that need special treatment.
//!
//! It goes by the name that a connection has sent in ApiVersions, which nothing verifies. So the result
//! may change only how a client is served, and never what it is allowed to do. Any shard.

use net::ConnectionContext;

/// The bindings of librdkafka name it in one of the two fields, or have Confluent's name.
pub(super) fn is_librdkafka(context: &ConnectionContext) -> bool {
    context.software.borrow().as_ref().is_some_and(|software| {
        software.name.starts_with("confluent-kafka")
            || software.name.contains("rdkafka")
            || software.version.contains("rdkafka")
    })
}
