//! Runs a command with a session, and explains the client's errors.

use std::future::Future;
use std::sync::{Arc, Mutex};

use client::{Cluster, ClusterError, Credentials, Error};
use net::client::ClientError;
use net::{ErrorCode, LocalFuture, StrBytes};
use rt::{uring, IoBackend, Shard};

use super::credentials;
pub(crate) use super::target::{bootstrap, host_and_port, with_bootstrap};
use crate::failure::{Exit, Failure};
pub(crate) use admin::offsets::{EARLIEST, LATEST};
pub(crate) use client::text;
pub(crate) use client::CONNECT_LIMIT;

pub(crate) type Session = client::Session<Failure>;

pub(crate) const REQUEST_TIMEOUT_MS: i32 = Session::TIMEOUT_MS;

/// Runs a command's body on one shard, on its own thread, and returns its result. The shard uses
/// epoll, which every host allows and which locks no memory.
pub(crate) fn on_shard<M, F, T>(body: M) -> Result<T, Failure>
where
    M: FnOnce(Shard) -> F + Send + 'static,
    F: Future<Output = Result<T, Failure>> + 'static,
    T: Send + 'static,
{
    on_shard_of(IoBackend::Epoll, body)
}

/// The same on this backend.
pub(crate) fn on_shard_of<M, F, T>(backend: IoBackend, body: M) -> Result<T, Failure>
where
    M: FnOnce(Shard) -> F + Send + 'static,
    F: Future<Output = Result<T, Failure>> + 'static,
    T: Send + 'static,
{
    let output = Arc::new(Mutex::new(None));
    let slot = output.clone();
    let store = |shard| async move {
        let result = body(shard).await;
        *slot.lock().unwrap_or_else(|poisoned| poisoned.into_inner()) = Some(result);
    };
    run_shard(backend, Box::new(|shard| Box::pin(store(shard))))?;
    let result = output.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
    result.unwrap_or_else(|| Err(Failure::new(Exit::Failed, "the command was stopped")))
}

/// Not generic, so that all commands share one copy.
fn run_shard(
    backend: IoBackend,
    body: Box<dyn FnOnce(Shard) -> LocalFuture<()> + Send>,
) -> Result<(), Failure> {
    let body = Arc::new(Mutex::new(Some(body)));
    let options = uring::Options { shards: Some(1), cpus: Some(Vec::new()) };
    let main = move |shard: Shard| {
        let body = body.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
        body.expect("there is one shard")(shard)
    };
    let unable = |error: uring::LaunchError| {
        Failure::new(Exit::Machine, error.to_string())
            .hint("`chronik-server doctor` shows what to change on this machine")
    };
    uring::launch_on(backend, options, main).map_err(unable)?.join().map_err(unable)
}

/// Opens a session and runs a command's body in it.
pub(crate) fn in_session<M, F, T>(body: M) -> Result<T, Failure>
where
    M: FnOnce(Session) -> F + Send + 'static,
    F: Future<Output = Result<T, Failure>> + 'static,
    T: Send + 'static,
{
    let bootstrap = bootstrap();
    on_shard(move |shard| async move { body(open(shard, &bootstrap).await?).await })
}

/// Connects to the first of the bootstrap brokers that can be reached.
pub(crate) async fn open(shard: Shard, bootstrap: &str) -> Result<Session, Failure> {
    open_with(shard, bootstrap, credentials::of_process()).await
}

/// The same for a second cluster, which must not get the credentials of the first.
pub(crate) async fn open_with(
    shard: Shard,
    bootstrap: &str,
    credentials: Arc<Credentials>,
) -> Result<Session, Failure> {
    let places = bootstrap.split(',').map(str::trim).filter(|place| !place.is_empty());
    // One list names the Kafka listeners and the admin ports, for all commands.
    let is_http = |place: &&str| place.starts_with("https://") || place.starts_with("http://");
    let (http, kafka): (Vec<_>, Vec<_>) = places.partition(is_http);
    if let ([place, ..], []) = (&http[..], &kafka[..]) {
        let message = format!("`{place}` is not an address of a Kafka listener");
        return Err(Failure::new(Exit::Usage, message).hint(BOTH_PORTS));
    }
    let bootstrap = kafka.into_iter().map(host_and_port).collect::<Result<_, _>>()?;
    Session::open(shard, bootstrap, credentials).await
}

impl ClusterError for Failure {
    fn is_retriable(&self) -> bool {
        self.is_disconnect || self.code.is_some_and(ErrorCode::is_retriable)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let failure = Failure {
            is_disconnect: error.is_disconnect(),
            code: matches!(error, Error::Unsupported { .. })
                .then_some(ErrorCode::UnsupportedVersion),
            ..Failure::new(Exit::Failed, error.to_string())
        };
        let http = ClientError::BadLength(i32::from_be_bytes(*b"HTTP")).to_string();
        let hint = match &error {
            Error::Refused { what, code, message } => return refused(what, *code, message.as_ref()),
            Error::Missing(_) => "this is a bug in the broker; please report it with the broker's log",
            Error::Unreachable { attempts, .. } if attempts.iter().any(|it| it.is_login) => {
                "the broker is running; check the credentials and the TLS settings of this client, \
                 and that this is the port of a Kafka listener"
            }
            Error::Unreachable { attempts, .. } if attempts.iter().any(|it| it.reason.contains(&http)) => BOTH_PORTS,
            Error::Unreachable { broker: Some(_), .. } => {
                "`cluster status` shows whether that broker is up; if it is, make it advertise a \
                 reachable address with `standalone --advertised-addr`"
            }
            Error::Unreachable { .. } => {
                "start one with `chronik-server standalone`, or name another with \
                 --bootstrap-server HOST:PORT"
            }
            Error::UnknownBroker(_) => "try again in a moment; the cluster is changing",
            Error::Connection { error: ClientError::Io(_), .. } => return failure,
            Error::Connection { error: ClientError::Closed, .. } => {
                "the broker may still wait for its cluster, or for a restore: see its log, and `cluster status` or \
                 `backup status`. This command needs the port of a Kafka listener (Chronik, or Kafka from 2.8), and \
                 --command-config for TLS or SASL"
            }
            Error::Connection { address, error: ClientError::BadLength(length) } => {
                return other_protocol(address, *length).unwrap_or_else(|| failure.hint(NOT_KAFKA));
            }
            Error::Connection { .. } => NOT_KAFKA,
            Error::Timeout { .. } => "the request may or may not have taken effect; check the broker's log",
            Error::Unsupported { .. } => "this command needs a newer broker",
        };
        let Error::Unreachable { attempts, .. } = error else { return failure.hint(hint) };
        let reasons = attempts.into_iter().map(|it| match it.is_login {
            true => it.reason + "; check --command-config",
            false => it.reason.replace(&http, ONLY_HTTP),
        });
        reasons.fold(failure.hint(hint), Failure::detail)
    }
}

const BOTH_PORTS: &str = "pass the TLS and SASL settings with --command-config, \
                          and name both ports: -b HOST:KAFKA_PORT,[https://]HOST:ADMIN_PORT";
const ONLY_HTTP: &str = "serves only HTTP, and this command also needs a Kafka listener";
const NOT_KAFKA: &str = "check that this is the Kafka port of a broker";

/// Names the protocol whose first four bytes were read as the length of a response.
fn other_protocol(address: &str, length: i32) -> Option<Failure> {
    let protocol = match &length.to_be_bytes() {
        b"HTTP" => ONLY_HTTP,
        // A TLS alert.
        [21, 3, ..] => "requires TLS",
        _ => return None,
    };
    Some(Failure::new(Exit::Failed, format!("{address} {protocol}")).hint(BOTH_PORTS))
}

/// Fails if the broker's response contains an error.
pub(crate) fn checked(what: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Failure> {
    Ok(client::checked(what, code, message)?)
}

const SCHEMA_VIOLATED: &str =
    "correct that record, which is counted from 0 in its batch, or encode the input with --schema \
     and the topic's subject, such as TOPIC-value";

/// Describes an error of the broker.
fn refused(what: &str, code: i16, message: Option<&StrBytes>) -> Failure {
    let known = ErrorCode::from_code(code);
    let name = known.map_or_else(|| format!("error {code}"), |code| code.name().to_owned());
    let failure = Failure { code: known, ..Failure::new(Exit::Failed, format!("{what}: {name}")) };
    let failure = match message {
        Some(message) if !message.is_empty() => failure.detail(message.as_str()),
        _ => failure,
    };
    // Of these the broker says itself what is wrong.
    let is_explained = !failure.details.is_empty()
        && matches!(
            known,
            Some(
                ErrorCode::InvalidTopicException
                    | ErrorCode::InvalidConfig
                    | ErrorCode::KafkaStorageError
            )
        );
    if message.is_some_and(|it| it.starts_with("Schema validation")) {
        return failure.hint(SCHEMA_VIOLATED);
    }
    match known.and_then(what_to_do).filter(|_| !is_explained) {
        Some(hint) => failure.hint(hint),
        None => failure,
    }
}

/// The broker's response lacks what was asked for.
pub(crate) fn no_response(what: &str) -> Failure {
    Error::Missing(what.to_owned()).into()
}

fn what_to_do(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition => {
            "`chronik-server topic list` shows the topics, `topic describe` their partitions"
        }
        ErrorCode::TopicAlreadyExists => {
            "use --if-not-exists to ignore this, or `topic alter` to change the topic"
        }
        ErrorCode::InvalidPartitions => {
            "partitions can only be added; `topic describe` shows how many there are"
        }
        ErrorCode::InvalidReplicationFactor => {
            "a node has one replica of a partition at most: start or add nodes (`chronik-server \
             cluster status` shows the missing ones), or name fewer replicas with --replication-factor"
        }
        ErrorCode::InvalidTopicException => {
            "a name has 1 to 249 of the characters a-z A-Z 0-9 . _ -"
        }
        ErrorCode::InvalidConfig => "`topic describe --all` shows every option with its value",
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => {
            "stop the group's consumers first; `group describe` shows them"
        }
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            "the broker's log names the missing permission, and `chronik-server acl create` \
             grants it"
        }
        ErrorCode::SecurityDisabled => {
            "this broker lets everybody do everything; ACLs apply once a listener authenticates its \
             clients, or with `acls_enabled = true` and `super_users` (docs/security.md)"
        }
        ErrorCode::InvalidReplicaAssignment => "`chronik-server cluster status` shows the nodes",
        ErrorCode::NoReassignmentInProgress => "its move has just ended; --to moves it back",
        ErrorCode::GroupIdNotFound => "`chronik-server group list` shows the groups",
        ErrorCode::InconsistentGroupProtocol => {
            "it is a share or streams group (see `chronik-server group list`), or its members offer neither `range` nor `roundrobin`; \
             add one to their partition.assignment.strategy, or use another group"
        }
        ErrorCode::InconsistentTopicId => "run the command again to use the new topic",
        ErrorCode::OffsetOutOfRange => "`topic describe` shows the first and the next offset",
        ErrorCode::MessageTooLarge => {
            "the topic's max.message.bytes is the limit; `topic alter --config \
             max.message.bytes=N` raises it"
        }
        ErrorCode::InvalidRecord => {
            "a topic with cleanup.policy=compact accepts only records with a key; use \
             --key-separator"
        }
        ErrorCode::KafkaStorageError => {
            "the broker's disk is full, or it cannot read this from its disk or its bucket; `chronik-server \
             cluster status` shows the cause and the remedy"
        }
        code if code.is_retriable() => {
            "try again in a moment; if this lasts, the broker's log says why"
        }
        _ => return None,
    })
}

/// Describes the failure of a connection.
pub(crate) fn broken(address: &str, error: ClientError) -> Failure {
    Error::Connection { address: address.to_owned(), error }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_with_another_protocol_is_named() {
        for (start, named) in [(*b"HTTP", "serves only HTTP"), ([21, 3, 3, 0], "requires TLS")] {
            let failure = broken("a:1", ClientError::BadLength(i32::from_be_bytes(start)));
            assert!(failure.message.contains(named), "{failure}");
        }
    }

    #[test]
    fn an_error_contains_code_reason_and_hint() {
        let failure = refused("topic `a`", 36, Some(&text("Topic 'a' already exists.")));
        assert_eq!(
            failure.to_string(),
            "error: topic `a`: TOPIC_ALREADY_EXISTS\n  Topic 'a' already exists.\n  hint: use \
             --if-not-exists to ignore this, or `topic alter` to change the topic\n"
        );
        let collides = "Topic 'a_b' collides with existing topic: a.b";
        let failure = refused("topic `a_b`", 17, Some(&text(collides)));
        assert_eq!((failure.details[0].as_str(), failure.hint), (collides, None));
        assert!(refused("x", 17, None).hint.unwrap().contains("249"));
        assert!(refused("x", 29, None).hint.unwrap().contains("`chronik-server acl create`"));
        let violation = refused("x", 87, Some(&text("Schema validation has rejected")));
        assert!(violation.hint.unwrap().contains("--schema"));
        assert!(refused("x", 6, None).hint.unwrap().contains("try again"));
        assert_eq!(refused("x", 4242, None).message, "x: error 4242");
    }
}
