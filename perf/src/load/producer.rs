//! One producing connection of `loadgen`, which puts the records that are due into batches.
//!
//! It never waits for a response unless the window is full; records that come due meanwhile are
//! sent late, and their latency says so.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::time::Duration;

use hdrhistogram::Histogram;
use net::ErrorCode;

use super::clock::{Clock, Schedule};
use super::driver::{self, Client, Next};
use super::encode::{first_error, Batch, Encoder};
use super::histogram;
use super::options::Options;
use super::topics::{self, code_of};
use crate::connection::{check_correlation, Connection};
use crate::error::PerfError;
use crate::single::now_ms;

/// Kafka's `max.request.size`.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The longest that the last responses may take.
const DRAIN_LIMIT: Duration = Duration::from_secs(180);

/// How long after the end records may be sent that were due before it.
const LATE_LIMIT: Duration = Duration::from_millis(500);

/// What all producers have in common.
#[derive(Clone, Copy)]
pub(crate) struct Plan<'a> {
    pub options: &'a Options,
    pub topics: &'a [String],
    pub clock: Clock,
    /// Records due from here on are counted.
    pub measure_from_ns: u64,
    /// Nothing is due from here on.
    pub end_ns: u64,
}

/// What one producer saw.
pub(crate) struct Produced {
    /// Microseconds from due to acknowledged, of records due in the measured time.
    pub latency_us: Histogram<u64>,
    /// Acknowledged within the measured time.
    pub records: u64,
    /// Acknowledged at all.
    pub records_total: u64,
    pub requests: u64,
    /// Records due in time and never sent: the rate was too high.
    pub unsent: u64,
    pub refused: BTreeMap<ErrorCode, u64>,
    pub last_response_ns: u64,
}

impl Produced {
    pub(crate) fn nothing() -> Produced {
        Produced {
            latency_us: histogram(),
            records: 0,
            records_total: 0,
            requests: 0,
            unsent: 0,
            refused: BTreeMap::new(),
            last_response_ns: 0,
        }
    }

    pub(crate) fn add(&mut self, other: &Produced) {
        self.latency_us.add(&other.latency_us).expect("the same bounds");
        self.records += other.records;
        self.records_total += other.records_total;
        self.requests += other.requests;
        self.unsent += other.unsent;
        for (code, count) in &other.refused {
            *self.refused.entry(*code).or_default() += count;
        }
        self.last_response_ns = self.last_response_ns.max(other.last_response_ns);
    }

    /// Counts a response to a request.
    fn count(
        &mut self,
        sent: Sent,
        plan: &Plan<'_>,
        schedule: &Schedule,
        code: ErrorCode,
        now_ns: u64,
    ) {
        self.requests += 1;
        self.last_response_ns = now_ns;
        if code != ErrorCode::None {
            *self.refused.entry(code).or_default() += sent.count;
            return;
        }
        self.records_total += sent.count;
        if (plan.measure_from_ns..plan.end_ns).contains(&now_ns) {
            self.records += sent.count;
        }
        let latency_us = |since_ns: u64| now_ns.saturating_sub(since_ns) / 1_000;
        if !schedule.is_paced() {
            if sent.sent_ns >= plan.measure_from_ns {
                self.latency_us.saturating_record_n(latency_us(sent.sent_ns), sent.count);
            }
            return;
        }
        for record in sent.first..sent.first + sent.count {
            let due_ns = schedule.due_ns(record);
            if due_ns >= plan.measure_from_ns {
                self.latency_us.saturating_record(latency_us(due_ns));
            }
        }
    }
}

/// Runs one connection of producer `nth` to its end: to a leader, for the partitions that it leads,
/// which are numbered over all topics.
pub(crate) fn run(
    plan: &Plan<'_>,
    schedule: Schedule,
    nth: usize,
    (leader, places): &(&str, Vec<usize>),
) -> Result<Produced, PerfError> {
    let mut sender = Sender::new(plan, schedule, nth, places)?;
    driver::run(leader, plan.clock, &mut sender, &mut ())?;
    Ok(sender.produced)
}

/// A request on its way: a run of the producer's records.
struct Sent {
    correlation_id: i32,
    first: u64,
    count: u64,
    sent_ns: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Collecting,
    /// A request is ready. It is sent once the window has space, even after the end of the load.
    Blocked,
    /// Nothing more is sent, and the last responses must arrive by this time.
    Draining {
        deadline_ns: u64,
    },
}

struct Sender<'a> {
    plan: &'a Plan<'a>,
    schedule: Schedule,
    /// Records that are due before the end.
    wanted: u64,
    state: State,
    has_just_sent: bool,
    in_flight: VecDeque<Sent>,
    produced: Produced,
    encoder: Encoder,
    /// Records that fill a batch, and the most in one request.
    batch_records: usize,
    request_records: usize,
    /// The first record that is not sent.
    next: u64,
    correlation_id: i32,
    /// The partitions of this connection in a row of those of all topics.
    places: &'a [usize],
    /// Which of these the next batch without key goes to.
    turn: usize,
    /// The records of the next request, by partition; emptied with every request.
    bins: Vec<Vec<u64>>,
    touched: Vec<usize>,
    sequences: Vec<i32>,
    out: Vec<u8>,
}

impl<'a> Sender<'a> {
    fn new(
        plan: &'a Plan<'a>,
        schedule: Schedule,
        nth: usize,
        places: &'a [usize],
    ) -> Result<Sender<'a>, PerfError> {
        let options = plan.options;
        let mut encoder = Encoder::new(options.acks, options.record_bytes, options.keys);
        if options.idempotent {
            let mut connection = Connection::open(&options.broker)?;
            (encoder.producer_id, encoder.producer_epoch) = topics::producer_id(&mut connection)?;
        }
        let partitions = places.len();
        let batch_records = encoder.records_in(options.batch_bytes);
        let batches = (REQUEST_BYTES_MAX / options.batch_bytes.max(1)).clamp(1, partitions);
        let wanted = match schedule.is_paced() {
            true => schedule.count_due(plan.end_ns.saturating_sub(1)),
            false => schedule.records(),
        };
        Ok(Sender {
            plan,
            schedule,
            wanted,
            state: State::Collecting,
            has_just_sent: false,
            in_flight: VecDeque::new(),
            produced: Produced::nothing(),
            encoder,
            batch_records,
            request_records: batch_records * batches,
            next: 0,
            correlation_id: 0,
            places,
            // Producers start at different partitions.
            turn: nth * partitions / options.producers,
            bins: vec![Vec::new(); partitions],
            touched: Vec::new(),
            sequences: vec![0; partitions],
            out: Vec::new(),
        })
    }

    fn is_over(&self, now_ns: u64) -> bool {
        // What was due in time and is only a little late is sent all the same.
        let late_ns = if self.schedule.is_paced() { LATE_LIMIT.as_nanos() as u64 } else { 0 };
        self.next >= self.wanted || now_ns >= self.plan.end_ns + late_ns
    }

    fn drain(&mut self, now_ns: u64, deadline_ns: u64) -> Result<Next, PerfError> {
        if self.in_flight.is_empty() {
            if self.schedule.is_paced() {
                self.produced.unsent = self.wanted - self.next;
            }
            return Ok(Next::Done);
        }
        if now_ns >= deadline_ns {
            let message = format!("the last answers did not come within {DRAIN_LIMIT:?}");
            return Err(PerfError::Late(message));
        }
        Ok(Next::WaitUntil(deadline_ns))
    }

    /// Records that are due and not sent.
    fn waiting(&self, now_ns: u64) -> u64 {
        self.schedule.count_due(now_ns).min(self.wanted) - self.next
    }

    /// When the next request can go: a batch is full, or its first record has lingered.
    fn ready_ns(&self, waiting: u64) -> u64 {
        if waiting >= self.batch_records as u64 {
            return 0;
        }
        let lingered = self.schedule.due_ns(self.next) + self.plan.options.linger.as_nanos() as u64;
        lingered.min(self.schedule.due_ns(self.next + self.batch_records as u64 - 1))
    }

    /// Encodes one request with what is due now.
    fn begin(&mut self, now_ns: u64) {
        let due = self.waiting(now_ns);
        let first = self.next;
        match self.encoder.keys {
            0 => self.fill_round_robin(due),
            _ => self.fill_by_key(due),
        }
        self.correlation_id = self.correlation_id.wrapping_add(1);
        self.encode(now_ns);
        self.in_flight.push_back(Sent {
            correlation_id: self.correlation_id,
            first,
            count: self.next - first,
            sent_ns: now_ns,
        });
    }

    /// Whole batches to one partition after the other.
    fn fill_round_robin(&mut self, due: u64) {
        let mut left = due.min(self.request_records as u64);
        while left > 0 {
            let count = left.min(self.batch_records as u64);
            self.bins[self.turn].extend(self.next..self.next + count);
            self.touched.push(self.turn);
            self.turn = (self.turn + 1) % self.bins.len();
            self.next += count;
            left -= count;
        }
    }

    /// Each record to the partition of its key, until one batch is full.
    fn fill_by_key(&mut self, due: u64) {
        for _ in 0..due.min(self.request_records as u64) {
            let place = (self.encoder.key(self.next) % self.bins.len() as u64) as usize;
            if self.bins[place].is_empty() {
                self.touched.push(place);
            }
            self.bins[place].push(self.next);
            self.next += 1;
            if self.bins[place].len() >= self.batch_records {
                break;
            }
        }
    }

    fn encode(&mut self, now_ns: u64) {
        self.touched.sort_unstable();
        let partitions = self.plan.options.partitions;
        let batch = |place: &usize| Batch {
            topic: self.places[*place] / partitions,
            partition: (self.places[*place] % partitions) as i32,
            base_sequence: if self.encoder.producer_id < 0 { -1 } else { self.sequences[*place] },
            records: &self.bins[*place],
        };
        let batches: Vec<Batch<'_>> = self.touched.iter().map(batch).collect();
        let schedule = self.schedule;
        let due_ns = |record| match schedule.is_paced() {
            true => schedule.due_ns(record),
            false => now_ns,
        };
        self.encoder.request(
            &mut self.out,
            self.correlation_id,
            self.plan.topics,
            &batches,
            now_ms(),
            due_ns,
        );
        for place in self.touched.drain(..) {
            let sequence = &mut self.sequences[place];
            *sequence = net::batch::sequence_after(*sequence, self.bins[place].len() as i32);
            self.bins[place].clear();
        }
    }
}

impl Client for Sender<'_> {
    type Results = ();

    fn poll(&mut self, now_ns: u64) -> Result<Next, PerfError> {
        let has_just_sent = take(&mut self.has_just_sent);
        // With acks=0, a request counts once it is written.
        if let Some(sent) = self.in_flight.pop_front_if(|_| self.encoder.acks == 0) {
            self.produced.count(sent, self.plan, &self.schedule, ErrorCode::None, now_ns);
        }
        if self.state == State::Collecting && self.is_over(now_ns) {
            self.state = State::Draining { deadline_ns: now_ns + DRAIN_LIMIT.as_nanos() as u64 };
        }
        if let State::Draining { deadline_ns } = self.state {
            return self.drain(now_ns, deadline_ns);
        }
        let waiting = self.waiting(now_ns);
        let ready_ns = self.ready_ns(waiting);
        if waiting == 0 || now_ns < ready_ns {
            return Ok(Next::WaitUntil(ready_ns));
        }
        if self.in_flight.len() >= self.plan.options.in_flight {
            self.state = State::Blocked;
            return Ok(Next::WaitForResponse);
        }
        // Responses that have arrived are read first, so that the next request does not add to their latency.
        if has_just_sent && !self.in_flight.is_empty() {
            return Ok(Next::WaitUntil(now_ns));
        }
        self.begin(now_ns);
        self.state = State::Collecting;
        self.has_just_sent = true;
        Ok(Next::Send { copies: 1 })
    }

    fn request(&self) -> &[u8] {
        &self.out
    }

    fn receive(&mut self, response: &[u8], now_ns: u64, (): &mut ()) -> Result<(), PerfError> {
        let sent = self.in_flight.pop_front().ok_or(PerfError::Malformed("Produce"))?;
        check_correlation(response, sent.correlation_id)?;
        let code = code_of(first_error(response)?);
        self.produced.count(sent, self.plan, &self.schedule, code, now_ns);
        Ok(())
    }
}
