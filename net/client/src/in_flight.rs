//! One request in flight for each leader, and one for metadata. None waits for another.

use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;

use rt::local::channel::{Receiver, Sender};
use rt::Task;

use crate::metadata::Metadata;
use crate::{Error, BACKOFF};

/// A broker that lags may not know a topic yet, so this many Metadata errors in a row are ignored.
const REFUSALS_MAX: u32 = 3;

pub(crate) struct InFlight<T> {
    metadata: Rc<Metadata>,
    pub requests: BTreeMap<i32, Task<()>>,
    sender: Sender<(i32, T)>,
    receiver: Receiver<(i32, T)>,
    refresh: Option<Task<Result<(), Error>>>,
    refusals: u32,
}

impl<T: 'static> InFlight<T> {
    pub(crate) fn new(metadata: Rc<Metadata>) -> Self {
        let (sender, receiver) = rt::channel();
        let requests = BTreeMap::new();
        InFlight { metadata, requests, sender, receiver, refresh: None, refusals: 0 }
    }

    pub(crate) fn start(&mut self, leader: i32, request: impl Future<Output = T> + 'static) {
        let sender = self.sender.clone();
        let request = async move { drop(sender.send_now((leader, request.await))) };
        self.requests.insert(leader, self.metadata.shard().spawn(request));
    }

    /// The oldest result with its leader, or `None` after a short time. The call may be dropped.
    pub(crate) async fn next(&mut self) -> Result<Option<(i32, T)>, Error> {
        if let Some(refresh) = self.refresh.take_if(|it| it.is_finished()) {
            match refresh.await {
                Err(error) if error.is_disconnect() => {}
                Err(error) if self.refusals >= REFUSALS_MAX => return Err(error),
                Err(_) => self.refusals += 1,
                Ok(()) => self.refusals = 0,
            }
        }
        let shard = self.metadata.shard();
        if self.refresh.is_none() && self.metadata.is_expired() {
            let metadata = self.metadata.clone();
            self.refresh = Some(shard.spawn(async move { metadata.refresh(false).await }));
        }
        let result = shard.timeout(BACKOFF, self.receiver.recv()).await.ok().flatten();
        Ok(result.inspect(|(leader, _)| drop(self.requests.remove(leader))))
    }
}
