//! librdkafka has two batches in flight. The broker refuses the first one, and could take the next.
//!
//! A relay between client and broker fixes the order of events: the topic is deleted before the
//! broker gets the first batch, and is created again before it gets the second.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc::{channel, Sender};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use rdkafka::producer::{BaseRecord, Producer};

use crate::clients::{producer, read_all};
use crate::recreated::{create, delete, TOPIC};
use crate::support::wire::Wire;
use crate::support::{Broker, TIMEOUT};

/// The relay waits until the test drops this.
type Pause = Sender<()>;

struct Relay {
    broker_port: u16,
    /// The connection that has the first batch takes this.
    pauses: Mutex<Option<Sender<Pause>>>,
}

impl Relay {
    /// Serves a connection until either side closes it. It pauses before and after the broker
    /// handles the first batch.
    fn serve(&self, client: TcpStream) -> Option<()> {
        let (mut client, mut broker) = (Wire::of(client), Wire::connect(self.broker_port));
        let mut waiting = VecDeque::new();
        loop {
            let request = waiting.pop_front().or_else(|| client.receive())?;
            let pauses = self.pauses.lock().unwrap().take_if(|_| is_produce(&request));
            // The client must send the second batch before it hears of the first.
            while pauses.is_some() && !waiting.iter().any(is_produce) {
                waiting.push_back(client.receive()?);
            }
            pauses.iter().for_each(pause);
            broker.send_frame(&request);
            let response = broker.receive()?;
            pauses.iter().for_each(pause);
            client.send_frame(&response);
        }
    }
}

fn is_produce(request: &Bytes) -> bool {
    request.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
}

fn pause(pauses: &Sender<Pause>) {
    let (pause, end) = channel();
    pauses.send(pause).unwrap();
    end.recv().unwrap_err();
}

#[test]
fn librdkafka_reports_no_refused_batch_as_delivered() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let port = address.port().to_string();
    let broker =
        Broker::start_with(&["--advertised-addr", "127.0.0.1", "--advertised-port", &port]);
    create(&broker);
    let (sender, pauses) = channel();
    let relay = Arc::new(Relay { broker_port: broker.port(), pauses: Mutex::new(Some(sender)) });
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let relay = relay.clone();
            thread::spawn(move || relay.serve(client));
        }
    });

    let settings = [
        ("enable.idempotence", "true"),
        ("batch.num.messages", "1"),
        ("allow.auto.create.topics", "false"),
    ];
    let producer = producer(&address.to_string(), &settings);
    for value in ["first", "second"] {
        producer.send(BaseRecord::to(TOPIC).key("key").payload(value)).unwrap();
    }
    for event in [delete, create] {
        let _pause = pauses.recv_timeout(TIMEOUT).expect("the relay has two batches");
        event(&broker);
    }
    producer.flush(TIMEOUT).unwrap();

    let reports = producer.context().0.lock().unwrap().clone();
    let read = read_all(&address.to_string(), TOPIC);
    let stored: Vec<&str> = read[&0].iter().map(|(_, _, value)| value.as_str()).collect();
    assert_eq!(stored, ["first", "second"], "the producer was told {reports:?}");
    assert_eq!(reports, [("first".to_owned(), Ok((0, 0))), ("second".to_owned(), Ok((0, 1)))]);
}
