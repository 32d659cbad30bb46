//! What TLS costs, and how much a storm of logins disturbs a producer.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::pin::pin;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use net::client::{Client, ClientError};
use security::sasl::Hash;
use security::tls::{Transport, Trust};
use security::Secret;

use super::exactly_once::one_p99_us;
use super::peak::{measure_on, Load, BIG};
use super::{figure, Figure};
use crate::error::PerfError;
use crate::runs::kernel_setting::KernelSetting;
use crate::runs::lab::{run, Turn};
use crate::runs::record::{Figures, Spread};
use crate::runs::seat::Seat;
use crate::runs::subject::{Brokers, Running};

pub(crate) const TLS_FIGURES: &[Figure] = &[
    figure("plain_mb_s", "plain MB/s", 0),
    figure("tls_mb_s", "with TLS", 0),
    figure("plain_cpu_s_per_gb", "plain CPU-s/GB", 2),
    figure("tls_cpu_s_per_gb", "with TLS", 2),
];

pub(crate) const LOGIN_FIGURES: &[Figure] = &[
    figure("quiet_p99_us", "2k/s p99 us", 0),
    figure("storm_p99_us", "beside logins", 0),
    figure("bursts_p99_us", "beside bursts", 0),
    figure("logins_s", "logins/s", 0),
];

const PASSWORD: &str = "only-for-this-measurement";
const LOGIN_EVERY: Duration = Duration::from_millis(2);
/// The most logins in progress, and the size of a burst.
const LOGINS_AT_ONCE: u32 = 50;
/// The loads take turns this often, because the disk of a shared host has slow seconds.
const TURNS: usize = 9;

pub(crate) fn tls(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let (broker, secured, authority) = start(turn)?;
    let more = [
        format!("bootstrap.servers=localhost:{}", secured.port()),
        "security.protocol=SASL_SSL".to_owned(),
        "ssl.truststore.type=PEM".to_owned(),
        format!("ssl.truststore.location={authority}"),
        "sasl.mechanism=SCRAM-SHA-256".to_owned(),
    ];
    let login = turn.tools.work.join("certs/login.properties");
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let text = format!(
        "{}\nsasl.jaas.config={module} required username=admin password=\"{PASSWORD}\";",
        more.join("\n")
    );
    fs::write(&login, text).map_err(PerfError::io("the client's properties"))?;
    let mut figures = Figures::new();
    for (topic, config_file) in [("plain", None), ("tls", Some("certs/login.properties"))] {
        let measured = measure_on(turn, &Load { topic, config_file, ..BIG }, &broker)?;
        figures.extend(
            ["mb_s", "cpu_s_per_gb"].map(|name| (format!("{topic}_{name}"), measured[name])),
        );
    }
    Ok(figures)
}

pub(crate) fn logins(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let (broker, secured, authority) = start(turn)?;
    let pem = fs::read(&authority).map_err(PerfError::io(authority))?;
    // A kernel without the setting has no such groups.
    let _setting = KernelSetting::one_scheduler_group();
    let mut samples = BTreeMap::<_, Vec<f64>>::new();
    let mut note = |name: &str, value| samples.entry(name.to_owned()).or_default().push(value);
    for _ in 0..TURNS {
        note("quiet_p99_us", one_p99_us(turn, &broker.address())?);
        for (name, together) in [("storm_p99_us", 1), ("bursts_p99_us", LOGINS_AT_ONCE)] {
            let is_over = Arc::new(AtomicBool::new(false));
            let (pem, seen) = (pem.clone(), is_over.clone());
            let clients = move |shard| storm(shard, secured, pem, together, seen);
            let logins = thread::spawn(move || rt::uring::run_one(clients));
            let measured = one_p99_us(turn, &broker.address());
            is_over.store(true, Ordering::Relaxed);
            let rate = logins.join().expect("it does not panic");
            note(
                "logins_s",
                rate.map_err(|error| broker.fault(&format!("a login failed: {error}")))?,
            );
            note(name, measured?);
        }
    }
    let median = |samples| Spread::of(samples).expect("there are samples").median;
    Ok(samples.into_iter().map(|(name, samples)| (name, median(samples))).collect())
}

/// A broker with two listeners, the address of the one with TLS and SASL, and the file of its authority.
fn start(turn: &Turn<'_>) -> Result<(Running, SocketAddr, String), PerfError> {
    let certs = turn.tools.work.join("certs").display().to_string();
    run(Command::new(&turn.tools.server).args(["certs", "init", "--dir", &certs]))?;
    let (password, keystore) = (format!("{certs}/password"), format!("{certs}/server.pem"));
    let written = fs::write(&password, PASSWORD)
        .and_then(|()| fs::set_permissions(&password, fs::Permissions::from_mode(0o600)));
    written.map_err(PerfError::io(&password))?;
    let seat = Seat::alone()?;
    let other =
        Seat::all(2)?.into_iter().find(|it| it.port() != seat.port()).expect("there are two");
    let listeners = format!("PLAINTEXT://{},SASL_SSL://{}", seat.address(), other.address());
    let flags = [
        ["--listeners", &listeners],
        ["--advertised-addr", "localhost"],
        ["--ssl-keystore-location", &keystore],
        ["--sasl-enabled-mechanisms", "SCRAM-SHA-256"],
        ["--initial-password-file", &password],
        ["--super-users", "User:admin;User:ANONYMOUS"],
    ];
    let mut broker = Running::begin(turn.subject, turn.tools, seat, flags.as_flattened())?;
    broker.wait_until_ready()?;
    broker.rest(Duration::from_secs(2))?;
    Ok((broker, ([127, 0, 0, 1], other.port()).into(), format!("{certs}/ca.pem")))
}

/// Connects, logs in and disconnects at a fixed rate, `together` clients at the same moment.
/// Returns the logins per second.
async fn storm(
    shard: rt::Shard,
    address: SocketAddr,
    pem: Vec<u8>,
    together: u32,
    is_over: Arc<AtomicBool>,
) -> Result<f64, ClientError> {
    // These clients would run on other machines, so their own work must not delay the broker. The lowest
    // priority is not enough: a thread that computes for a millisecond at a time still raises the p99.
    // So they salt the password once, and pause between their steps.
    let own = fs::read_link("/proc/thread-self")?;
    let thread = own.file_name().unwrap_or_default();
    run(Command::new("chrt").args(["--idle", "--pid", "0"]).arg(thread))
        .map_err(|error| std::io::Error::other(error.to_string()))?;
    let (begin, count) = (shard.now(), Cell::new(0));
    let salted = OnceCell::new();
    let client = async |_| {
        while !is_over.load(Ordering::Relaxed) {
            let number = count.replace(count.get() + 1);
            shard.sleep_until(begin + LOGIN_EVERY * (number - number % together)).await;
            shard.in_background(|| true, pin!(log_in(&shard, address, &pem, &salted))).await?;
        }
        Ok::<_, ClientError>(())
    };
    rt::join_all((0..LOGINS_AT_ONCE).map(&client)).await.into_iter().collect::<Result<(), _>>()?;
    Ok(f64::from(count.get()) / shard.now().saturating_since(begin).as_secs_f64())
}

/// A whole TLS handshake, and SCRAM with a new nonce.
async fn log_in(
    shard: &rt::Shard,
    address: SocketAddr,
    pem: &[u8],
    salted: &OnceCell<Vec<u8>>,
) -> Result<(), ClientError> {
    // A new one each time, so that no session is resumed.
    let trust = Trust::of_file(pem)?;
    let transport = Transport::connect(shard.connect(address).await?, "localhost", &trust).await?;
    let salt = |salt: &[u8], iterations| {
        let password = Secret::new(PASSWORD);
        salted.get_or_init(|| Hash::Sha256.salted_password(&password, salt, iterations)).clone()
    };
    Client::over(transport, "storm")
        .log_in_salted(shard, Hash::Sha256, "admin", salt)
        .await
        .map(drop)
}
