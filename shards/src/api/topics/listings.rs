//! Metadata requests for all topics of a large cluster, as a fleet sends them when it reconnects.
//!
//! The topics are encoded once, in steps, and all equal responses share those bytes. The brokers
//! differ between clients, and are encoded for each. One per shard.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use client::spares;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::protocol::Encodable;
use metadata::access::Resource;
use metadata::Image;
use net::{ApiKey, ErrorCode, LocalFuture, Request, RequestKind, Response};
use rt::{Instant, Semaphore};

use super::metadata::{wants_all, without_topics, Builder};
use crate::api::{quotas, response_memory, steps, Admin, Caller};
use crate::shard::feature::Feature;
use crate::shard::Broker;

/// A cluster is large from this many replicas on.
const REPLICAS_MIN: usize = 1000;
/// The number of forms that are kept, and for how long.
const KEPT_MAX: usize = 4;
const KEPT_FOR: Duration = Duration::from_secs(5);
const FLEXIBLE_VERSION: i16 = 9;

pub(crate) struct Listings {
    kept: RefCell<VecDeque<Rc<Listing>>>,
    /// Requests take turns, so that hundreds of them delay other tasks no more than one does.
    turn: Semaphore,
}

impl Feature for Listings {}

/// All topics of an image, encoded.
struct Listing {
    form: Form,
    began: Instant,
    image: Arc<Image>,
    /// See [`crate::shard::nodes::Nodes::leader_changes`]. None if it shows leaders that expire.
    leader_changes: Option<u64>,
    bytes: Bytes,
    /// Where each topic ends.
    ends: Vec<usize>,
    errors: Vec<i16>,
}

/// What the bytes depend on, besides the image and the leaders.
#[derive(PartialEq)]
struct Form {
    version: i16,
    listener: Rc<str>,
    has_operations: bool,
    has_spares: bool,
    /// For each broker: whether this node reaches it, and whether clients may.
    alive: Vec<(bool, bool)>,
}

pub(crate) fn serves(broker: &Broker, request: &Request) -> bool {
    matches!(&request.body, RequestKind::Metadata(body) if wants_all(request.version, body))
        && broker.metadata().with_image(|image| image.tally().replicas.values().sum::<usize>())
            >= REPLICAS_MIN
}

/// As [`crate::api::respond`], for a request that this module [`serves`].
pub(crate) fn respond(broker: Broker, request: Request) -> LocalFuture<Response> {
    let arrived = broker.shard().now();
    response_memory::reserve(broker, request, move |broker, request| {
        quotas::charge_time(broker, request, |broker, request| {
            Box::pin(async move {
                let parts = response_parts(&broker, &request, arrived).await;
                parts.map_or(
                    Response::Close { reason: "a response could not be encoded" },
                    Response::Encoded,
                )
            })
        })
    })
}

async fn response_parts(
    broker: &Broker,
    request: &Request,
    arrived: Instant,
) -> Option<Vec<Bytes>> {
    let RequestKind::Metadata(body) = &request.body else { return None };
    let version = request.version;
    let listings = broker.feature::<Listings>()?;
    let _turn = listings.turn.acquire(1).await;
    // Sending copies megabytes into the socket, which the next request must not do in the same round.
    broker.shard().yield_now().await;
    let listing = listings.current(broker, Form::of(broker, request, body), body, arrived).await?;
    listing
        .errors
        .iter()
        .for_each(|code| broker.stats().count_error(&request.context, ApiKey::Metadata, *code));
    let caller = Caller::of(broker, request).filter(|caller| !caller.is_super_user);
    let (count, topics) = match &caller {
        Some(caller) => listing.visible(broker, caller).await,
        None => (listing.ends.len(), listing.bytes.clone()),
    };
    let mut rest = without_topics(broker, &request.context, version, body);
    caller.iter().for_each(|caller| caller.mask_cluster(&mut rest.cluster_authorized_operations));
    let mut head = BytesMut::new();
    rest.encode(&mut head, version).ok()?;
    // The topics are followed by the cluster's operations or an error code, and by the tagged fields.
    let field_bytes = match version {
        8..=10 => 4,
        13.. => 2,
        _ => 0,
    };
    let is_flexible = version >= FLEXIBLE_VERSION;
    let tail = head.split_off(head.len() - field_bytes - usize::from(is_flexible));
    head.truncate(head.len() - if is_flexible { 1 } else { 4 });
    match is_flexible {
        true => put_varint(count as u64 + 1, &mut head),
        false => head.put_u32(count as u32),
    }
    Some(vec![head.freeze(), topics, tail.freeze()])
}

fn put_varint(mut number: u64, out: &mut BytesMut) {
    while number >= 0x80 {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8(number as u8);
}

impl Form {
    fn of(broker: &Broker, request: &Request, body: &MetadataRequest) -> Form {
        let alive = |node| (broker.nodes().is_alive(node), broker.is_alive(node));
        Form {
            version: request.version,
            listener: request.context.listener.clone(),
            has_operations: body.include_topic_authorized_operations,
            has_spares: body.unknown_tagged_fields.contains_key(&spares::TAG),
            alive: broker.image().brokers().map(|node| alive(node.id)).collect(),
        }
    }
}

impl Listings {
    pub(crate) fn new() -> Listings {
        Listings { kept: RefCell::default(), turn: Semaphore::new(1) }
    }

    /// A listing that shows everything that this shard knew when the request `arrived`.
    async fn current(
        self: &Rc<Self>,
        broker: &Broker,
        form: Form,
        body: &MetadataRequest,
        arrived: Instant,
    ) -> Option<Rc<Listing>> {
        let is_current = |known: &&Rc<Listing>| {
            let is_unchanged = known.image.version() == broker.image().version()
                && known.leader_changes == Some(broker.nodes().leader_changes());
            known.form == form && (is_unchanged || known.began > arrived)
        };
        if let Some(known) = self.kept.borrow().iter().find(is_current) {
            return Some(known.clone());
        }
        self.kept.borrow_mut().retain(|known| known.form != form);
        self.kept.borrow_mut().truncate(KEPT_MAX - 1);
        let listing = Rc::new(Listing::of(broker, form, body).await?);
        self.kept.borrow_mut().push_front(listing.clone());
        let listings = self.clone();
        let began = listing.began;
        let expiry = broker.shard().sleep(KEPT_FOR);
        let expiring = async move {
            expiry.await;
            listings.kept.borrow_mut().retain(|known| known.began > began);
        };
        broker.shard().spawn(expiring).detach();
        Some(listing)
    }
}

impl Listing {
    async fn of(broker: &Broker, form: Form, request: &MetadataRequest) -> Option<Listing> {
        let began = broker.shard().now();
        let image = broker.image();
        let expires = broker.nodes().last_leaders().awaits_any_successor(began);
        let leader_changes = (!expires).then(|| broker.nodes().leader_changes());
        let builder = Builder {
            admin: broker,
            image: &image,
            version: form.version,
            request,
            listener: &form.listener,
        };
        let mut bytes = BytesMut::new();
        let mut ends = Vec::new();
        let mut errors = Vec::new();
        let mut yielder = steps::yielder(broker.shard());
        for topic in image.topics().map(|topic| builder.topic(topic)) {
            topic.encode(&mut bytes, form.version).ok()?;
            ends.push(bytes.len());
            let codes = topic.partitions.iter().map(|partition| partition.error_code);
            errors.extend(codes.filter(|code| *code != ErrorCode::None.code()));
            yielder.steps(1 + topic.partitions.len()).await;
        }
        Some(Listing { form, began, image, leader_changes, bytes: bytes.freeze(), ends, errors })
    }

    /// The number and the bytes of the topics that ACLs let a client see.
    async fn visible(&self, broker: &Broker, caller: &Caller) -> (usize, Bytes) {
        let mut out = BytesMut::new();
        let mut count = 0;
        let mut start = 0;
        let mut yielder = steps::yielder(broker.shard());
        for (topic, &end) in self.image.topics().zip(&self.ends) {
            let encoded = &self.bytes[std::mem::replace(&mut start, end)..end];
            yielder.step().await;
            if !caller.sees(Resource::Topic, &topic.name) {
                continue;
            }
            count += 1;
            out.extend_from_slice(encoded);
            if self.form.has_operations {
                // They are the last field before the tagged ones.
                let at = out.len() - 4 - usize::from(self.form.version >= FLEXIBLE_VERSION);
                let mut operations = (&out[at..]).get_i32();
                caller.mask(&mut operations, Resource::Topic, &topic.name);
                (&mut out[at..]).put_i32(operations);
            }
        }
        (count, out.freeze())
    }
}
