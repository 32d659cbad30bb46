//! The lock-free code between shards, under loom: it tries the orders of memory accesses that
//! weaker processors than x86 allow.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

#[path = "../src/mail.rs"]
mod mail;
#[path = "../src/ring.rs"]
mod ring;

mod atomics {
    pub use loom::cell::UnsafeCell;
    pub use loom::sync::atomic::{fence, AtomicBool, AtomicUsize};
}

use std::sync::Arc;

use loom::thread;
use mail::Mail;
use ring::ring;

#[test]
fn a_shard_sees_the_message_of_each_sender_or_is_woken() {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(3);
    model.check(|| {
        let mail = Arc::new(Mail::default());
        let senders = [(); 2].map(|()| {
            let (producer, consumer) = ring(2);
            let mail = mail.clone();
            let send = move || {
                producer.push(()).unwrap();
                mail.post()
            };
            (thread::spawn(send), consumer)
        });
        let has_mail = mail.take();
        let has_both = has_mail && senders.iter().all(|(_, consumer)| consumer.pop().is_some());
        let sleeps = mail.prepare_sleep();
        let is_woken = senders.map(|(sender, _)| sender.join().unwrap()).contains(&true);
        assert!(has_both || !sleeps || is_woken);
    });
}

#[test]
fn a_ring_reuses_a_slot_only_after_its_value_was_taken() {
    loom::model(|| {
        let (producer, consumer) = ring(2);
        let sender =
            thread::spawn(move || (0..3).take_while(|value| producer.push(*value).is_ok()).count());
        let mut taken = Vec::from_iter([consumer.pop(), consumer.pop()].into_iter().flatten());
        let sent = sender.join().unwrap();
        taken.extend(std::iter::from_fn(|| consumer.pop()));
        assert_eq!(taken, Vec::from_iter(0..sent));
    });
}

#[test]
fn a_ring_keeps_its_capacity_and_drops_the_values_that_were_never_taken() {
    loom::model(|| {
        let value = Arc::new(());
        let (producer, consumer) = ring(4);
        assert_eq!((0..5).filter(|_| producer.push(value.clone()).is_ok()).count(), 4);
        drop(consumer.pop());
        drop((producer, consumer));
        assert_eq!(Arc::strong_count(&value), 1);
    });
}
