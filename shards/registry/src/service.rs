//! Takes a request through its steps: ACLs, catching up, its handler on a plain thread, and the append. On shard 0.
//!
//! A change is decided on the state and appended only if no other change came between. Otherwise it is decided again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use net::audit::{record, Event};
use net::ConnectionContext;
use rt::Semaphore;
use serde_json::json;
use shards::api::{audit, Caller};
use shards::coordinators::pattern::Selection;
use shards::metadata::access::{Operation, Resource, CLUSTER_NAME};
use shards::metadata::Image;
use shards::shard::samples::{Labels, Samples};
use shards::Broker;

use crate::decoder::Decoder;
use crate::error::{Code, Error, Result};
use crate::log::follower::{self, Follower, Place};
use crate::log::Appended;
use crate::names::{self, Visible};
use crate::routes::{self, Call, Freshness, Kind, Outcome, Route};
use crate::validation::guarded;
use crate::{Registry, TOPIC};

pub(crate) const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(2);
/// What a turn at the leader needs besides the time of the last attempt.
const TURN_MARGIN: Duration = Duration::from_millis(50);

/// The registry of this node.
#[derive(Clone)]
pub struct Service {
    broker: Broker,
    local: Rc<Local>,
}

/// A request of somebody who is signed in, if that is needed.
pub struct Request {
    pub method: String,
    /// Both are still percent-encoded.
    pub path: String,
    pub query: String,
    pub body: Bytes,
    pub context: Rc<ConnectionContext>,
    /// None without ACLs.
    pub caller: Option<Caller>,
}

pub struct Response {
    pub status: u16,
    /// JSON, or the bare text of a schema.
    pub body: Bytes,
}

pub(crate) struct Local {
    follower: Rc<Follower>,
    /// The threads for each kind of request. They are apart, so that a slow check delays no lookup.
    reads: Semaphore,
    checks: Semaphore,
    changes: Semaphore,
    responses: RefCell<BTreeMap<u16, u64>>,
    /// Whether the last request that would have stored more was refused by `schemas_max_bytes`.
    is_full: Cell<bool>,
}

/// What an operator must look after. Any shard may ask for it.
#[derive(Clone, Default)]
struct Trouble(Arc<Mutex<Option<String>>>);

pub(crate) fn trouble(broker: &Broker) -> Option<String> {
    broker.shard().common(Trouble::default).0.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

impl Local {
    pub(crate) fn new(follower: Rc<Follower>) -> Local {
        let ([reads, checks, changes], (responses, is_full)) =
            ([1, 2, 1].map(Semaphore::new), Default::default());
        Local { follower, reads, checks, changes, responses, is_full }
    }

    pub(crate) fn add_metrics(&self, samples: &mut Samples) {
        let (counts, none) = (self.follower.counts.get(), &Labels::none());
        let help = "Versions in the schema registry, including soft-deleted ones.";
        samples.gauge("chronik_schema_registry_versions", help, none, counts.versions as f64);
        let help = "What the schema registry counts against schemas_max_bytes.";
        samples.gauge("chronik_schema_registry_bytes", help, none, counts.bytes as f64);
        let help = "Records of _schemas that the schema registry has not understood.";
        samples.gauge(
            "chronik_schema_registry_skipped_records",
            help,
            none,
            counts.skipped_records as f64,
        );
        for (status, count) in self.responses.borrow().iter() {
            let (labels, help) = (
                Labels::of(&[("status", &status.to_string())]),
                "Responses of the schema registry.",
            );
            samples.counter("chronik_schema_registry_responses_total", help, &labels, *count);
        }
    }
}

impl Service {
    /// None on other shards than shard 0, and without `schema_registry_port`.
    pub fn of(broker: &Broker) -> Option<Service> {
        Some(Service {
            local: broker.feature::<Registry>()?.local.clone()?,
            broker: broker.clone(),
        })
    }

    /// The future must run to its end.
    pub async fn respond(&self, request: Request) -> Response {
        let (status, body) = match Box::pin(self.carry_out(request)).await {
            Ok(body) => (200, body),
            Err(error) => {
                let body = json!({ "error_code": error.code as u32, "message": error.message });
                (error.code.status(), body.to_string().into())
            }
        };
        *self.local.responses.borrow_mut().entry(status).or_default() += 1;
        Response { status, body }
    }

    /// Decodes with the schemas that this client may read, as far as this node knows them. See [`Service::refresh`].
    pub fn decoder(&self, context: &ConnectionContext) -> Decoder {
        Decoder::new(self.local.follower.state.clone(), self.visible(context))
    }

    /// Learns the schemas that were registered until now, and waits for that at most so long.
    pub async fn refresh(&self, timeout: Duration) {
        let (own, (sender, receiver)) = (self.clone(), rt::oneshot());
        let catching_up = async move { sender.send(own.catch_up().await.is_ok()) };
        self.broker.shard().spawn(catching_up).detach();
        let _ = self.broker.shard().timeout(timeout, receiver).await;
    }

    /// Keeps the state warm, so that known ids are served without a leader, and notes what is wrong.
    pub(crate) async fn follow(self) {
        let (shard, node) = (self.broker.shard(), self.broker.node_id());
        loop {
            let failure = self.catch_up().await.and_then(|_| self.check_topic()).err();
            let failure = failure.filter(|_| !self.broker.keeps_clients_out()).map(|it| it.message);
            let text = failure.or_else(|| self.risk().map(str::to_owned));
            let text = text.map(|it| {
                format!(
                    "the schema registry of node {node} needs attention. {}",
                    it.trim_end_matches('.')
                )
            });
            *shard.common(Trouble::default).0.lock().unwrap_or_else(PoisonError::into_inner) = text;
            shard.sleep(FOLLOW_INTERVAL).await;
        }
    }

    /// What is wrong although the topic can be used.
    fn risk(&self) -> Option<&'static str> {
        let (broker, image) = (&self.broker, self.broker.image());
        let topic = image.topic(TOPIC).filter(|_| broker.options().bucket.is_some());
        if topic.is_some_and(|it| it.configs.get("backup.enable").is_some_and(|it| it == "false")) {
            return Some(
                "_schemas has backup.enable=false, so restored records would lack their schemas",
            );
        }
        let is_full = self.local.is_full.get()
            && self.local.follower.counts.get().bytes > self.max_bytes() / 2;
        is_full.then_some("It has reached schemas_max_bytes")
    }

    async fn catch_up(&self) -> Result<Option<Place>> {
        self.local.follower.catch_up(&self.broker).await
    }

    fn visible(&self, context: &ConnectionContext) -> Visible {
        Visible(shards::api::visible_topics(&self.broker, context))
    }

    fn max_bytes(&self) -> usize {
        self.broker.options().schema_registry.as_ref().map_or(0, |it| it.max_bytes as usize)
    }

    async fn carry_out(&self, request: Request) -> Result<Bytes> {
        let (route, target) = routes::find(&request.method, &request.path, &request.query)?;
        let is_admin = request
            .caller
            .as_ref()
            .is_none_or(|it| it.has(Operation::AlterConfigs, Resource::Cluster, CLUSTER_NAME));
        let target = Arc::new(target);
        let authorize = || self.authorize(&request, route.needs, &target.subject, is_admin);
        if !matches!(route.kind, Kind::Version) {
            authorize()?;
        }
        let (state, visible) = (self.local.follower.state.clone(), self.visible(&request.context));
        let may_evolve =
            route.needs != Some(Operation::Write) || self.may_evolve(&request, &target.subject);
        let call = Call {
            target: target.clone(),
            body: request.body.clone(),
            state,
            visible,
            is_admin,
            may_evolve,
            freshness: Freshness::Current,
            origin: String::new(),
        };
        if let Kind::Change { .. } = route.kind {
            let what = format!(
                "schema registry: {} {:.400}?{:.100}",
                request.method, request.path, request.query
            );
            let changed = self.change(route, call, (&request, what)).await;
            return changed.map_err(|error| match error.code == Code::Denied && !may_evolve {
                true => self.deny_version(&request, &target.subject, error),
                false => error,
            });
        }
        if let Kind::ById = route.kind {
            let known =
                match (route.handler)(&Call { freshness: Freshness::OnShard, ..call.clone() }) {
                    Err(error) if error.code == Code::Unavailable => {
                        self.run(route, Call { freshness: Freshness::Stale, ..call.clone() }).await
                    }
                    known => known,
                };
            if let Ok(outcome) = known {
                return Ok(outcome.body);
            }
        }
        let outcome = match (self.catch_up().await, route.kind) {
            (Ok(_), _) => self.run(route, call).await,
            (Err(error), Kind::Version) => {
                self.run(route, Call { freshness: Freshness::Stale, ..call }).await.or(Err(error))
            }
            (Err(error), _) => Err(error),
        };
        if outcome.as_ref().is_err_and(|error| error.code == Code::Denied) {
            // This logs the denial, and names the missing ACL.
            authorize()?;
        }
        Ok(outcome?.body)
    }

    fn may_evolve(&self, request: &Request, subject: &str) -> bool {
        let Some((caller, topic)) = request.caller.as_ref().zip(names::topic_of(subject)) else {
            return true;
        };
        caller.has(Operation::AlterConfigs, Resource::Topic, topic)
            || !guarded::is_validated(&self.broker.image(), subject)
    }

    /// Logs that a caller may not add a version, and adds the missing ACL to the reason.
    fn deny_version(&self, request: &Request, subject: &str, reason: Error) -> Error {
        match self.authorize(request, Some(Operation::AlterConfigs), subject, false) {
            Ok(()) => reason,
            Err(missing) => Code::Denied
                .because(format!("{} To add a version, {}", reason.message, missing.message)),
        }
    }

    fn authorize(
        &self,
        request: &Request,
        needs: Option<Operation>,
        subject: &str,
        is_admin: bool,
    ) -> Result<()> {
        let Some((caller, operation)) = request.caller.as_ref().zip(needs) else { return Ok(()) };
        let resource = match names::topic_of(subject) {
            Some(topic) if caller.has(operation, Resource::Topic, topic) => return Ok(()),
            Some(topic) => format!("{operation:?} on topic {:?}", format!("{topic:.255}")),
            None if is_admin || operation == Operation::Describe => return Ok(()),
            None => "AlterConfigs on the cluster".to_owned(),
        };
        let (network, principal) = (self.broker.network(), request.context.principal());
        network.stats.denials.update(|count| count + 1);
        record(net::audit::Kind::Denial, || {
            let event =
                Event::new(format!("{operation:?}")).by(&request.context).on("subject", subject);
            event.with(serde_json::json!({ "reason": format!("no ACL allows {resource}") }))
        });
        if network.denial_lines.allows(self.broker.shard().now()) {
            tracing::info!(target: "audit", peer = %request.context.peer, "{principal:?} is denied {resource} in the schema registry");
        }
        Err(Code::Denied.because(format!("{principal} needs an ACL that allows {resource}.")))
    }

    async fn run(&self, route: Route, call: Call) -> Result<Outcome> {
        let _turn = match route.kind {
            Kind::ById | Kind::Version | Kind::Read => Some(self.local.reads.acquire(1).await),
            Kind::Check => Some(self.local.checks.acquire(1).await),
            Kind::Change { .. } => None,
        };
        self.broker.shard().blocking(move || (route.handler)(&call)).await?
    }

    async fn change(
        &self,
        route: Route,
        call: Call,
        (request, what): (&Request, String),
    ) -> Result<Bytes> {
        let (broker, shard) = (&self.broker, self.broker.shard());
        let (until, mut response) = (shard.now() + CHANGE_TIMEOUT, None);
        let mut failure = Code::Timeout
            .because("The change has timed out, and may still take effect. Try again.");
        let _turn = shard
            .timeout(CHANGE_TIMEOUT, self.local.changes.acquire(1))
            .await
            .map_err(|_| failure.clone())?;
        while shard.now() < until {
            let (began, place) = (shard.now(), self.catch_up().await?);
            let origin = place.map(|it| it.origin(broker)).unwrap_or_default();
            let outcome = self.run(route, Call { origin, ..call.clone() }).await?;
            if outcome.records.is_empty() {
                return Ok(response.unwrap_or(outcome.body));
            }
            self.admit(&outcome)?;
            let Some(place) = place else {
                shards::api::topics::ensure(broker, TOPIC).await.map_err(|why| {
                    Code::Unavailable.because(format!("The topic {TOPIC} cannot be created: {why}"))
                })?;
                continue;
            };
            let entry =
                audit::Entry::of(&request.context, format!("{what:?}: {:?}", outcome.summary))
                    .describing(|| {
                        let path = net::http::router::decoded(&request.path);
                        let event = Event::new(format!("HTTP {}", request.method))
                            .on("schema_registry", path.as_ref().unwrap_or(&request.path));
                        event.with(serde_json::json!({ "summary": outcome.summary }))
                    });
            let turn = 2 * shard.now().saturating_since(began) + TURN_MARGIN;
            match place.append(broker, &outcome.records, turn).await {
                Appended::Committed => {
                    entry.confirm();
                    let body = response.get_or_insert(outcome.body).clone();
                    if !outcome.is_partial {
                        // This node must not serve a deleted schema by its id.
                        if request.method == "DELETE" {
                            self.refresh(FOLLOW_INTERVAL).await;
                        }
                        return Ok(body);
                    }
                }
                Appended::Overtaken => entry.discard(),
                Appended::Refused(why) => {
                    entry.discard();
                    failure =
                        Code::Unavailable.because(format!("{TOPIC} takes no records: {why}."));
                    shard.sleep(CHANGE_TIMEOUT / 50).await;
                }
                Appended::Unknown if matches!(route.kind, Kind::Change { is_repeatable: true }) => {
                }
                Appended::Unknown => break,
            }
            shard.sleep(RETRY_PAUSE).await;
        }
        Err(failure)
    }

    /// Whether a change may be stored now.
    fn admit(&self, outcome: &Outcome) -> Result<()> {
        let image = self.broker.image();
        if let Some(mirror) = image.topic(TOPIC).and_then(|it| image.mirror(it.id)) {
            let link = &mirror.link;
            let text = format!("{TOPIC} is a mirror of link {link}. Change the source's registry, or promote the topic.");
            return Err(Code::NotPermitted.because(text));
        }
        if let Some(link) = copying_link(&image).filter(|_| image.topic(TOPIC).is_none()) {
            return Err(Code::NotPermitted.because(format!(
                "Link {link} may still copy {TOPIC}. If its source has none, add it to the link's --exclude-topics."
            )));
        }
        self.check_topic()?;
        let (used, max) = (self.local.follower.counts.get().bytes, self.max_bytes());
        self.local.is_full.set(outcome.growth_bytes > 0 && used + outcome.growth_bytes > max);
        if self.local.is_full.get() {
            let text = format!("The registry has reached schemas_max_bytes ({max}). Raise it, or delete schemas permanently.");
            return Err(Code::NotPermitted.because(text));
        }
        Ok(())
    }

    /// Somebody else may have created the topic.
    fn check_topic(&self) -> Result<()> {
        let image = self.broker.image();
        let Some(topic) = image.topic(TOPIC) else { return Ok(()) };
        let text = match follower::config(&self.broker, topic).cleanup {
            _ if topic.partitions.len() > 1 => {
                "must have one partition. Unset schema_registry_port, and delete it"
            }
            policy if policy.delete || !policy.compact => {
                "must keep its records. Set its cleanup.policy to compact"
            }
            _ => return Ok(()),
        };
        Err(Code::NotPermitted.because(format!("The topic {TOPIC} {text}.")))
    }
}

/// A link whose filter selects the topic. It would skip one that was created here, and both would give the same ids.
fn copying_link(image: &Image) -> Option<&str> {
    image.links().by_name.iter().find_map(|(name, link)| {
        let selection = Selection::new(&link.topics, &link.excluded_topics).ok()?;
        selection.has(TOPIC).then_some(&**name)
    })
}
