//! The loop of a Kafka connection.
//!
//! Owns the loop that reads frames, decodes requests, starts them in order and writes responses in
//! order. Reading and writing are two futures that the connection's only task polls together: first
//! reading, then writing, and again as long as writing has made space for more reading. So the two
//! need no wakers for each other; they share the [`Pipeline`]. Holds no borrow across an await.
//! Connections are closed as in kafka-semantics.md section 1: an invalid request gets no response.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::{poll_fn, Future};
use std::pin::pin;
use std::rc::Rc;
use std::task::{ready, Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, ProduceRequest, RequestKind};
use rt::Either;

use crate::frames::{Ended, Expected, FrameReader, Idleness};
use crate::header::{self, RequestHeader};
use crate::limits::{ArrivalSpeed, Charge, Network};
use crate::listener::Listener;
use crate::login::{note_unwanted, Login};
use crate::moving::{Departure, Moving};
use crate::phases::{Phase, Timed};
use crate::pipeline::{Entry, Pipeline, State, ALL_COMMITS_MAX_BYTES};
use crate::produce::{self, ProduceQueue, Start};
use crate::request_log::Summary;
use crate::responses::Responses;
use crate::service::{ConnectionContext, Request, Response, Service};
use crate::stats::add;
use crate::tls::Transport;
use crate::{api_versions, http, schema};

pub(crate) mod backpressure;
mod refusals;
mod sending;

/// Serves a connection without TLS and SASL, for a service that allows no move; see
/// [`serve_on_listener`].
pub async fn serve_connection(
    shard: rt::Shard,
    stream: rt::Stream,
    network: Network,
    service: Rc<dyn Service>,
) {
    serve_on_listener(Rc::new(Listener::plaintext()), shard, stream, network, service).await;
}

/// Serves a connection until either side ends it, or returns it if it moves to another shard.
/// Dropping the future ends it at once.
pub async fn serve_on_listener(
    listener: Rc<Listener>,
    shard: rt::Shard,
    stream: rt::Stream,
    network: Network,
    service: Rc<dyn Service>,
) -> Option<Box<Moving>> {
    add(&network.stats.connections_accepted, 1);
    let _open = Open::new(&network);
    let context = listener.context(&stream, &network);
    let stream = listener.greet(&shard, stream, &network, &context).await?;
    let connection = Connection::new(shard, stream, network, service, context);
    let mut frames = connection.frames();
    let ended = match connection.login(&listener) {
        Some(login) => Box::pin(connection.run_with_login(frames, login)).await,
        None => match connection.sniff(&mut frames).await {
            Ok(Speaks::Http) if listener.tls.is_none() => {
                connection.serve_http(frames).await;
                return None;
            }
            Ok(Speaks::Kafka | Speaks::Http) => connection.run(frames, None).await,
            Ok(Speaks::Tls) => connection.refuse_tls(),
            Err(ended) => ended,
        },
    };
    connection.end(ended).await
}

/// As [`serve_on_listener`], for a connection that the same listener has served on another shard.
pub async fn serve_moved(
    listener: Rc<Listener>,
    shard: rt::Shard,
    moving: Box<Moving>,
    network: Network,
    service: Rc<dyn Service>,
) -> Option<Box<Moving>> {
    add(&network.stats.connections_moved, 1);
    let _open = Open::new(&network);
    let Moving { departure: Departure { unread, session, .. }, transport, client } = *moving;
    let stream = Transport::adopt(&shard, transport);
    let context = listener.context(stream.socket(), &network).with_client(client);
    let connection = Connection::new(shard, stream, network, service, context);
    let mut login = connection.login(&listener);
    if let Some(login) = &mut login {
        login.resume(session.expect("a client moves only while it is logged in"));
    }
    let ended = connection.run(connection.frames().with_buffer(unread), login).await;
    connection.end(ended).await
}

/// Counts a connection as open while it lives, however it ends.
struct Open(Network);

impl Open {
    fn new(network: &Network) -> Open {
        add(&network.stats.connections_open, 1);
        Open(network.clone())
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let open = &self.0.stats.connections_open;
        open.set(open.get() - 1);
    }
}

enum Speaks {
    Kafka,
    Http,
    Tls,
}

struct Connection {
    shard: rt::Shard,
    stream: Transport,
    network: Network,
    service: Rc<dyn Service>,
    context: Rc<ConnectionContext>,
    pipeline: RefCell<Pipeline>,
    /// Set by the writing half when the reading half may be able to start more requests.
    progress: Cell<bool>,
    /// The time of the present round of reading and writing, once a request has needed it.
    round_time: Cell<Option<rt::Instant>>,
    /// How long the last request took to arrive.
    receive_time: Cell<Duration>,
    produces: OnceCell<Option<Box<dyn ProduceQueue>>>,
    /// The lists of the last Produce request.
    spare: Cell<ProduceRequest>,
    commits: RefCell<Charge>,
    /// After a long fetch response: its token of the bulk consumers, and the bytes of all those.
    bulk: Cell<Option<(Rc<()>, usize)>>,
    /// Whether a request has ever arrived before the response to the previous one was sent.
    pipelines: Cell<bool>,
    /// Since when all Produce requests have taken long, or were refused for lack of space.
    slow_since: Cell<Option<rt::Instant>>,
}

impl Idleness for Connection {
    fn is_idle(&self) -> bool {
        self.pipeline.borrow().is_empty()
    }
}

/// The number of rounds of reading and writing before other tasks of the shard run.
const ROUNDS_MAX: u32 = 32;

/// The bytes of requests that are started before other tasks of the shard run. Checksums of this
/// many bytes take about 100 us.
const TURN_MAX_BYTES: usize = 512 * 1024;

/// The elements of a request are charged to the memory budget only if there are more than this.
const ELEMENTS_FREE: u32 = 1024;
/// The same for a Produce request, of which a connection may have many in flight.
const PRODUCE_ELEMENTS_FREE: u32 = 16;
/// The approximate memory for an array element in the decoded request and its response.
const ELEMENT_BYTES: usize = 512;

/// A request that holds no more than this stays in the shard's budget, however long it waits.
const LINGERING_MIN_BYTES: usize = 16 * 1024;

/// The tagged fields of a request before authentication. Decoded, they take far more than their bytes.
const LOGIN_ELEMENTS_MAX: u32 = 16;
const LOGIN_FAILED: &str = "the login has failed";

/// If a request waits longer than this, the connection notices when its client goes away.
const HANGUP_WATCH_AFTER: Duration = Duration::from_millis(100);

impl Connection {
    fn new(
        shard: rt::Shard,
        stream: Transport,
        network: Network,
        service: Rc<dyn Service>,
        context: ConnectionContext,
    ) -> Connection {
        let (pipeline, progress, round_time, produces, spare) = Default::default();
        context.sections.replace(Some(Vec::new()));
        let context = Rc::new(context);
        Connection {
            commits: network.commits.charge(0).into(),
            shard,
            stream,
            network,
            service,
            context,
            pipeline,
            progress,
            round_time,
            produces,
            spare,
            bulk: Cell::default(),
            pipelines: Cell::default(),
            slow_since: Cell::default(),
            receive_time: Cell::default(),
        }
    }

    fn produces(&self) -> Option<&dyn ProduceQueue> {
        self.produces.get_or_init(|| self.service.produce_queue(&self.context)).as_deref()
    }

    /// All requests that start in one round share a reading of the clock.
    fn round_time(&self) -> rt::Instant {
        let time = self.round_time.get().unwrap_or_else(|| self.shard.now());
        self.round_time.set(Some(time));
        time
    }

    fn note_hang_up(&self) {
        self.pipeline.borrow_mut().hung_up = true;
        self.context.retry_order().client_has_left();
    }

    fn frames(&self) -> FrameReader {
        FrameReader::new(&self.shard, &self.stream, &self.network)
    }

    fn login(&self, listener: &Listener) -> Option<Box<Login>> {
        let sasl = listener.sasl.clone()?;
        let socket = Some(self.stream.socket().clone());
        Some(Box::new(Login::new(&self.shard, &self.network, (&self.context, socket), sasl)))
    }

    async fn sniff(&self, frames: &mut FrameReader) -> Result<Speaks, Ended> {
        let first = frames.first_bytes(self).await?;
        Ok(match &first {
            b"GET " | b"POST" | b"HEAD" | b"PUT " | b"PATC" | b"DELE"
                if self.network.limits.http_sniffing =>
            {
                Speaks::Http
            }
            [0x16, 0x03, 0x00..=0x04, _] => Speaks::Tls,
            _ => Speaks::Kafka,
        })
    }

    fn refuse_tls(&self) -> Ended {
        add(&self.network.stats.tls_hellos, 1);
        if self.network.should_warn_of_tls(self.shard.now()) {
            tracing::warn!(peer = %self.context.peer, "TLS client on a plaintext port");
        }
        Ended::BadLength(0)
    }

    async fn serve_http(&self, mut frames: FrameReader) {
        let first = frames.take_buffer().freeze();
        http::serve(
            &self.shard,
            self.stream.socket(),
            first,
            &self.network,
            Rc::clone(&self.service),
        )
        .await;
    }

    /// Serves the client behind all others until it has logged in. Closes the connection if it does
    /// not do that in time.
    async fn run_with_login(&self, mut frames: FrameReader, login: Box<Login>) -> Ended {
        frames.expected = Expected::Login;
        let running = async {
            match self.sniff(&mut frames).await {
                Ok(Speaks::Tls) => self.refuse_tls(),
                Ok(Speaks::Kafka | Speaks::Http) => self.run(frames, Some(login)).await,
                Err(ended) => ended,
            }
        };
        let running = pin!(running);
        let mut running = self.shard.in_background(|| !self.context.is_authenticated(), running);
        // It is polled after `running`, in which the login takes place.
        let logged_in = poll_fn(|_| match self.context.is_authenticated() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        let waiting = rt::either(logged_in, self.network.login_timeout(&self.shard));
        let outcome = rt::either(&mut running, waiting).await;
        match outcome {
            Either::Left(ended) => ended,
            Either::Right(Either::Left(())) => running.await,
            Either::Right(Either::Right(())) => {
                Ended::Stopped("the client has not logged in in time")
            }
        }
    }

    /// Runs both halves until reading has ended and all requests in flight have their responses, or until
    /// their time is over.
    async fn run(&self, frames: FrameReader, login: Option<Box<Login>>) -> Ended {
        let ended = Cell::new(None);
        let halves = async {
            let mut reading = pin!(async {
                ended.set(Some(self.read_requests(frames, login).await));
                self.pipeline.borrow_mut().closed = true;
            });
            let mut writing = pin!(self.write_responses());
            let (mut is_reading, mut is_writing) = (true, true);
            poll_fn(|context| {
                for _ in 0..ROUNDS_MAX {
                    self.progress.set(false);
                    self.round_time.set(None);
                    if is_reading && reading.as_mut().poll(context).is_ready() {
                        is_reading = false;
                    }
                    if is_writing && writing.as_mut().poll(context).is_ready() {
                        is_writing = false;
                    }
                    if !is_reading && !is_writing {
                        return Poll::Ready(());
                    }
                    if !self.progress.get() {
                        return Poll::Pending;
                    }
                }
                context.waker().wake_by_ref();
                Poll::Pending
            })
            .await;
        };
        // Polled after the halves in the same wake-up, so it notices when reading has ended, or
        // when the client is gone while a request still waits.
        let lingering = async {
            poll_fn(|_| {
                let pipeline = self.pipeline.borrow();
                match pipeline.closed || pipeline.hung_up {
                    true => Poll::Ready(()),
                    false => Poll::Pending,
                }
            })
            .await;
            self.shard.sleep(self.network.limits.linger).await;
        };
        rt::either(halves, lingering).await;
        let stopped = self.pipeline.borrow().stopped.map(Ended::Stopped);
        stopped.or(ended.take()).unwrap_or(Ended::Eof)
    }

    // ---- Reading ----

    async fn read_requests(&self, mut frames: FrameReader, mut login: Option<Box<Login>>) -> Ended {
        let mut yielder = rt::Yielder::new(&self.shard, TURN_MAX_BYTES);
        let mut last_frame_bytes = 0;
        loop {
            yielder.steps(last_frame_bytes).await;
            let (frame, charge) = match self.next_frame(&mut frames, login.as_deref()).await {
                Ok(next) => next,
                Err(ended) => {
                    if matches!(ended, Ended::Eof | Ended::CutFrame | Ended::Io(_)) {
                        self.note_hang_up();
                    }
                    login.iter_mut().for_each(|login| login.note_end(&ended));
                    return ended;
                }
            };
            last_frame_bytes = frame.len();
            self.receive_time.set(frames.receive_time);
            let started = match login.as_deref_mut() {
                Some(login) if login.expects_bare_token() => {
                    Box::pin(self.respond_to_bare_token(login, &frame)).await
                }
                login => self.start(frame, charge, login).await,
            };
            if let Err(ended) = started {
                login.iter_mut().for_each(|login| login.note_end(&ended));
                return ended;
            }
            login.iter().for_each(|login| frames.expect_bearer_token(login.expects_bearer_token()));
            frames.expected = match &login {
                None => continue,
                Some(login) if login.has_failed() => return Ended::Stopped(LOGIN_FAILED),
                Some(login) if login.expects_bare_token() => Expected::BareToken,
                Some(login) if !login.is_authenticated() => Expected::Login,
                Some(_) => {
                    self.stream.lift_limit();
                    Expected::Request
                }
            };
        }
    }

    /// The next frame, unless the connection moves to another shard before it.
    async fn next_frame(
        &self,
        frames: &mut FrameReader,
        login: Option<&Login>,
    ) -> Result<(Bytes, Charge), Ended> {
        let destination = self.context.affinity.borrow().destination();
        self.await_frame(frames).await?;
        if let Some(to) = destination {
            // A client that waits for each response has no request in flight when its next one arrives.
            if self.is_idle() && login.is_none_or(Login::is_authenticated) {
                if self.service.allows_move(to) {
                    let (unread, session) = (frames.take_buffer(), login.and_then(Login::session));
                    return Err(Ended::Moves(Box::new(Departure { to, unread, session })));
                }
                self.context.affinity.borrow_mut().refused();
            }
        }
        frames.next(self).await
    }

    async fn respond_to_bare_token(&self, login: &mut Login, token: &[u8]) -> Result<(), Ended> {
        // After this the writing half has nothing to send.
        self.turn(ApiKey::SaslAuthenticate, token.len()).await?;
        let response = login.exchange(token).await.map_err(|_| Ended::Stopped(LOGIN_FAILED))?;
        if !login.responds_to_bare_token() {
            return Ok(());
        }
        let mut frame = (response.len() as u32).to_be_bytes().to_vec();
        frame.extend(response);
        Ok(self.stream.write_all(&mut vec![frame.into()]).await?)
    }

    async fn start(
        &self,
        frame: Bytes,
        mut charge: Charge,
        mut login: Option<&mut Login>,
    ) -> Result<(), Ended> {
        let frame_bytes = frame.len();
        let mut body = frame;
        let header = match header::decode_request_header(&mut body) {
            Ok(header) => header,
            Err(error) => return Box::pin(self.refuse(error, body, charge, login)).await,
        };
        let RequestHeader { api, version, correlation_id, client_id } = header;
        if let Some(login) = &mut login {
            login.admit(api.key).map_err(Ended::Stopped)?;
        }
        let elements = schema::check(api, version, &body).map_err(|_| Ended::BadBody)?;
        let awaits_login = login.as_ref().is_some_and(|it| !it.is_authenticated());
        if elements > LOGIN_ELEMENTS_MAX && awaits_login {
            return Err(Ended::BadBody);
        }
        let is_produce = api.key == ApiKey::Produce;
        let size_bytes = frame_bytes + self.afford(&mut charge, elements, is_produce).await;
        let body = match is_produce {
            true => produce::decode(&body, version, self.spare.take()).map(RequestKind::Produce),
            false => schema::decode(api, version, &mut body),
        };
        let body = body.map_err(|_| Ended::BadBody)?;
        self.note_software(&body, version);
        self.turn(api.key, size_bytes).await?;
        if !awaits_login {
            self.count_request(client_id.as_deref(), frame_bytes);
        }
        if self.context.muted_until.get().is_some() {
            Box::pin(self.stay_muted()).await?;
        }
        if api.is_fetch() {
            self.context.affinity.borrow_mut().fetched();
        }
        if self.is_given_up(&body) {
            return Ok(());
        }
        self.judge_holdings(size_bytes);
        let started = self.round_time();
        let of_login = match login {
            Some(login) => login.respond(&body, version).await.map_err(Ended::Stopped)?,
            None => None,
        };
        self.context.request_bytes.set(charge.bytes());
        let request = Request {
            api_key: api.key,
            version,
            correlation_id,
            client_id,
            body,
            size_bytes: frame_bytes as u32,
            context: Rc::clone(&self.context),
        };
        let summary = Summary::of(&request);
        let state = match of_login {
            Some(response) => State::Done(Box::new(Response::Message(*response))),
            None => self.begin(request, started).await,
        };
        let entry = Entry::new(api, version, correlation_id, size_bytes, started, state, charge);
        self.pipeline.borrow_mut().started(Entry { summary, ..entry });
        self.count_commits(api.key);
        Ok(())
    }

    /// Whether starting a request would only do harm, because its client has left.
    fn is_given_up(&self, body: &RequestKind) -> bool {
        match body {
            // It would end at once, but its reads on other shards would continue.
            RequestKind::Fetch(_) => self.pipeline.borrow().hung_up,
            // The client sends the records again, on another connection.
            RequestKind::Produce(it) => it.acks != 0 && self.context.retry_order().is_abandoned(),
            _ => false,
        }
    }

    fn count_request(&self, client_id: Option<&str>, bytes: usize) {
        self.context.count_request(&self.network.clients, client_id.unwrap_or_default(), bytes);
    }

    fn count_commits(&self, api: ApiKey) {
        if api == ApiKey::OffsetCommit {
            self.commits.borrow_mut().set(self.pipeline.borrow().commit_bytes());
        }
    }

    fn has_many_commits(&self) -> bool {
        self.network.commits.used_bytes() * usize::from(self.shard.count()) >= ALL_COMMITS_MAX_BYTES
    }

    /// Passes a Produce request to the queue, and all others to the service.
    async fn begin(&self, request: Request, now: rt::Instant) -> State {
        note_unwanted(&self.shard, &self.network, &self.context, request.api_key);
        let start = match &request.body {
            RequestKind::Produce(body) => self.produces().map(|it| it.start(&request, body, now)),
            _ => None,
        };
        let Some(start @ (Start::Queued | Start::After(_))) = start else {
            return self.call(request).await;
        };
        let mut is_awaited = false;
        if let RequestKind::Produce(body) = request.body {
            is_awaited = body.acks != 0;
            self.spare.set(produce::emptied(body));
        }
        if let Start::After(rest) = start {
            self.await_checks(rest, is_awaited).await;
        }
        State::Queued
    }

    /// Polls a request until its order among the connection's requests is fixed, which is usually
    /// once. The writing half does all later polls.
    async fn call(&self, request: Request) -> State {
        let mut state = State::Running(self.service.call(request));
        poll_fn(|context| match state.poll_response(context) {
            Poll::Ready(response) => Poll::Ready(State::Done(Box::new(response))),
            Poll::Pending if self.context.delays_next_request.get() => Poll::Pending,
            Poll::Pending => Poll::Ready(std::mem::replace(&mut state, State::Taken)),
        })
        .await
    }

    fn note_software(&self, body: &RequestKind, version: i16) {
        let RequestKind::ApiVersions(request) = body else { return };
        if let Some(software) = api_versions::from_request(request, version) {
            self.context.software.replace(Some(software));
            self.context.account.take();
        }
    }

    /// Charges the memory of a decoded request with many elements, which may be many times the size
    /// of its frame, and returns it. Waits for space in the budget first if they are very many.
    async fn afford(&self, charge: &mut Charge, elements: u32, is_produce: bool) -> usize {
        if elements > ELEMENTS_FREE {
            self.network
                .memory
                .wait_for_space(charge, ArrivalSpeed::Prompt, || self.is_idle())
                .await;
        } else if !is_produce || elements <= PRODUCE_ELEMENTS_FREE {
            return 0;
        }
        let bytes = elements as usize * ELEMENT_BYTES;
        charge.set(charge.bytes() + bytes);
        bytes
    }

    /// Waits until the request may start. If the client goes away meanwhile, a Fetch before this
    /// request ends.
    async fn turn(&self, api: ApiKey, size_bytes: usize) -> Result<(), Ended> {
        let admitted = || {
            let pipeline = self.pipeline.borrow();
            match pipeline.stopped {
                Some(reason) => Some(Err(Ended::Stopped(reason))),
                None if pipeline.commit_bytes() > 0 && self.has_many_commits() => None,
                // Small frames are read in any case, so this is what slows their producers down.
                None if !pipeline.is_empty() && self.network.memory.is_short() => None,
                None => pipeline.admits(api, size_bytes, &self.network.limits).then_some(Ok(())),
            }
        };
        if let Some(result) = admitted() {
            return result;
        }
        let turn = || {
            poll_fn(|_| match admitted() {
                Some(result) => Poll::Ready(result),
                None => Poll::Pending,
            })
        };
        // Most waits are short, and watching the connection needs a poll in the reactor.
        if let Ok(result) = self.shard.timeout(HANGUP_WATCH_AFTER, turn()).await {
            return result;
        }
        if !self.pipeline.borrow().hung_up {
            match rt::either(turn(), self.stream.socket().closed()).await {
                Either::Left(result) => return result,
                Either::Right(()) => self.note_hang_up(),
            }
        }
        turn().await
    }

    // ---- Writing ----

    /// Ends when no request is in flight and no more will arrive, or when the broker closes the
    /// connection.
    async fn write_responses(&self) {
        let (mut responses, mut written) = (Responses::default(), Vec::new());
        let mut timer = self.shard.sleep_until(rt::Instant::ZERO);
        while let Some(mut entry) = self.next_entry().await {
            if entry.api.key == ApiKey::Produce {
                self.stream.socket().defer_short_writes();
            }
            self.respond(&mut entry, &mut responses, &mut timer).await;
            written.push(entry);
            while responses.bytes() < self.network.limits.write_together_max_bytes {
                let Some(mut entry) = self.take_unless_stopped() else { break };
                let polled =
                    poll_once(|context| self.poll_response(&mut entry, &mut responses, context));
                if polled.await.is_pending() {
                    self.pipeline.borrow_mut().put_back(entry);
                    break;
                }
                written.push(entry);
            }
            let bytes = responses.bytes();
            let has_state =
                written.iter().any(|it| it.api.key != ApiKey::Produce && !it.api.is_fetch());
            // The requests are gone, and the client may take long to read their responses.
            for entry in &mut written {
                entry.charge.set(0);
                entry.charge.return_overdraft();
            }
            let timed = self.sample_socket(&written[0]);
            self.send(responses.take(), bytes, has_state).await;
            let now = self.shard.now();
            self.note_speed(&written[0], now);
            if let Some((api, since)) = timed {
                let time = self.receive_time.get() + now.saturating_since(since);
                self.network.phases.record(api, Phase::Socket, time);
            }
            for entry in written.drain(..) {
                self.finish(entry, now);
            }
            self.progress.set(true);
            if self.pipeline.borrow().stopped.is_some() {
                self.stream.close().await;
                return;
            }
        }
        // No request holds memory any more, and `run` limits this wait.
        let _ = self.stream.socket().flush().await;
    }

    /// The request's API and the present time, if the write of its response is to be timed.
    fn sample_socket(&self, entry: &Entry) -> Option<(Timed, rt::Instant)> {
        let api = match entry.api.key {
            ApiKey::Produce => Timed::Produce,
            ApiKey::Fetch => Timed::Fetch,
            _ => return None,
        };
        self.network.phases.samples_socket(api, entry.started).then(|| (api, self.shard.now()))
    }

    async fn next_entry(&self) -> Option<Entry> {
        poll_fn(|_| {
            let mut pipeline = self.pipeline.borrow_mut();
            match pipeline.take() {
                Some(entry) => Poll::Ready(Some(entry)),
                None if pipeline.closed => Poll::Ready(None),
                None => Poll::Pending,
            }
        })
        .await
    }

    /// Waits for the response. If the client is gone, a Fetch is dropped, and all other requests run
    /// to their end.
    async fn respond(&self, entry: &mut Entry, responses: &mut Responses, timer: &mut rt::Sleep) {
        let is_fetch = entry.api.is_fetch();
        // A large JoinGroup or Fetch may wait for long. Produce requests share one timer instead.
        let (bytes, is_produce) = (entry.charge.bytes(), entry.api.key == ApiKey::Produce);
        let is_overdraft = !is_produce && entry.charge.is_overdraft();
        let may_linger = !is_produce && bytes > LINGERING_MIN_BYTES;
        let held = (may_linger && !is_overdraft).then(|| entry.charge.split(bytes));
        let added = poll_fn(|context| match entry.state {
            State::Running(_) if is_fetch && self.pipeline.borrow().hung_up => {
                entry.state = State::Taken;
                Poll::Ready(())
            }
            _ => {
                let polled = self.poll_response(entry, responses, context);
                if polled.is_pending() && is_produce {
                    self.poll_lingering(entry, timer, context);
                }
                polled
            }
        });
        if held.is_some() {
            return Box::pin(self.network.hold_briefly(&self.shard, bytes, || drop(held), added))
                .await;
        }
        if !is_overdraft {
            return added.await;
        }
        if self.shard.timeout(self.network.limits.linger, added).await.is_err() {
            entry.state = State::Taken;
            self.pipeline.borrow_mut().stopped =
                Some("a request waits too long while others need its memory");
        }
    }

    fn take_unless_stopped(&self) -> Option<Entry> {
        let mut pipeline = self.pipeline.borrow_mut();
        pipeline.stopped.is_none().then(|| pipeline.take())?
    }

    /// Adds the response to a request when it is ready.
    fn poll_response(
        &self,
        entry: &mut Entry,
        responses: &mut Responses,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        let added = match entry.state {
            State::Queued => {
                let queue = self.produces().expect("it has the request");
                ready!(responses.poll_add(entry, |body| queue.poll_oldest(context, body)))
            }
            _ => {
                let response = ready!(entry.state.poll_response(context));
                responses.add(entry, response)
            }
        };
        if let Err(reason) = added {
            self.pipeline.borrow_mut().stopped = Some(reason);
        }
        Poll::Ready(())
    }

    fn finish(&self, entry: Entry, now: rt::Instant) {
        let latency = now.saturating_since(entry.started);
        self.network.stats.record_response(entry.api.key, latency);
        if let Some(summary) = &entry.summary {
            summary.write(&entry, &self.context, latency);
        }
        self.pipeline.borrow_mut().finished(entry.size_bytes);
        self.count_commits(entry.api.key);
        drop(entry.charge);
    }

    // ---- Ending ----

    /// Closes the connection, or returns it if it moves.
    async fn end(self, ended: Ended) -> Option<Box<Moving>> {
        self.report(&ended);
        let Ended::Moves(departure) = ended else {
            self.stream.close().await;
            return None;
        };
        let (client, peer) = (self.context.client(), self.context.peer);
        let detached = self.stream.detach().inspect_err(|error| {
            tracing::warn!(%peer, "connection closed, because it cannot move to another shard: {error}");
        });
        Some(Box::new(Moving { departure: *departure, transport: detached.ok()?, client }))
    }

    fn report(&self, ended: &Ended) {
        let stats = &self.network.stats;
        match ended {
            Ended::Eof | Ended::CutFrame | Ended::Io(_) | Ended::Stopped(_) | Ended::Moves(_) => {}
            Ended::Idle => add(&stats.connections_idle_closed, 1),
            Ended::BadLength(_) | Ended::Header(_) | Ended::BadBody => {
                add(&stats.connections_refused, 1)
            }
            Ended::Slow | Ended::Stalled => add(&stats.connections_stalled_closed, 1),
        }
        let context = &self.context;
        tracing::debug!(id = context.id, peer = %context.peer, "connection ended: {ended}");
    }
}

/// The result of one poll with the waker of the present task.
fn poll_once<T>(
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> impl Future<Output = Poll<T>> {
    poll_fn(move |context| Poll::Ready(poll(context)))
}
