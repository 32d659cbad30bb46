//! GetTelemetrySubscriptions (key 71) and PushTelemetry (key 72), version 0. KIP-714.
//!
//! Departures: sums are cumulative. Asking for subscriptions is never throttled, because it leaves no
//! state. A push may come after half of its interval, and the last one at any time.
//! Only gzip is offered: Java's `poll` throws if another codec cannot unpack its native library.

use bytes::Bytes;
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use net::compress::Codec;
use net::{ErrorCode, Request, StrBytes};
use uuid::Uuid;

use crate::metrics::telemetry::{self, Client, Push, PUSH_MAX_BYTES};
use crate::shard::{Broker, META_SHARD};

/// Each series repeats the client id.
const CLIENT_ID_MAX_CHARS: usize = 200;

pub(in crate::api) async fn subscriptions(
    broker: &Broker,
    request: &Request,
    body: &GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let instance = match body.client_instance_id {
        given if given.is_nil() => {
            uuid::Builder::from_random_bytes(broker.shard().entropy()).into_uuid()
        }
        given => given,
    };
    let client = client(request, instance);
    let wanted = broker.call(META_SHARD, async move |it| telemetry::wanted(&it, &client)).await;
    let requested = wanted.prefixes.iter().map(String::as_str).chain(wanted.ignored);
    GetTelemetrySubscriptionsResponse::default()
        .with_client_instance_id(instance)
        .with_subscription_id(wanted.id())
        .with_accepted_compression_types(vec![Codec::Gzip as i8])
        .with_push_interval_ms(wanted.interval_ms)
        .with_telemetry_max_bytes(PUSH_MAX_BYTES as i32)
        .with_requested_metrics(requested.map(|it| StrBytes::from_string(it.to_owned())).collect())
}

pub(in crate::api) async fn push(
    broker: &Broker,
    request: &Request,
    body: &PushTelemetryRequest,
) -> PushTelemetryResponse {
    let pushed = match Codec::ALL.into_iter().find(|it| *it as i8 == body.compression_type) {
        _ if body.client_instance_id.is_nil() => Err(ErrorCode::InvalidRequest),
        _ if body.metrics.len() > PUSH_MAX_BYTES => Err(ErrorCode::TelemetryTooLarge),
        None => Err(ErrorCode::UnsupportedCompressionType),
        Some(codec) => {
            let push = Push {
                subscription_id: body.subscription_id,
                is_last: body.terminating,
                codec: if body.metrics.is_empty() { Codec::None } else { codec },
                metrics: Bytes::clone(&body.metrics),
            };
            let client = client(request, body.client_instance_id);
            broker.call(META_SHARD, async move |it| telemetry::push(&it, client, push).await).await
        }
    };
    PushTelemetryResponse::default().with_error_code(pushed.err().map_or(0, ErrorCode::code))
}

fn client(request: &Request, instance: Uuid) -> Client {
    let (context, client_id) = (&request.context, request.client_id.as_deref().unwrap_or_default());
    let software = context.software.borrow();
    let [name, version] = match &*software {
        Some(software) => [&software.name, &software.version].map(|it| it.to_string()),
        None => ["unknown"; 2].map(str::to_owned),
    };
    let fields = [
        client_id.chars().take(CLIENT_ID_MAX_CHARS).collect(),
        metadata::base64url(instance),
        name,
        version,
        context.peer.ip().to_canonical().to_string(),
        context.peer.port().to_string(),
    ];
    Client { user: context.user().to_owned(), instance, fields, connection: context.presence() }
}
