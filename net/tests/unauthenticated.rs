//! Measures with a counting allocator how much memory a client without credentials can make a
//! connection keep. `--nocapture` prints the figures.
//!
//! Each attack is tried in many sizes, because buffers grow in steps. What a connection keeps is
//! what is freed when its task is dropped, so the memory of the attacker does not count.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use chronik_net::client::Client;
use chronik_net::listener::{Listener, Sasl};
use chronik_net::{
    serve_on_listener, HttpRequest, HttpResponse, Limits, LocalFuture, Network, Request, Response,
    Service,
};
use kafka_protocol::messages::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use security::sasl::{Account, Credential, Hash, Mechanism, Users};
use security::tls::{
    Acceptor, Authorities, Authority, ClientAuth, Keystore, Role, Transport, Trust, NODE_NAME,
};
use security::Reloadable;

/// The promise of docs/security.md.
const KEPT_MAX_BYTES: isize = 64 << 10;
const MOMENT: Duration = Duration::from_millis(50);

/// Counts the bytes that each thread has allocated and not freed.
struct Counting;

thread_local! {
    static LIVE_BYTES: Cell<isize> = const { Cell::new(0) };
}

// SAFETY: every call goes to the system allocator with its own arguments.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE_BYTES.set(LIVE_BYTES.get() + layout.size() as isize);
        // SAFETY: the caller's contract is the system allocator's.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE_BYTES.set(LIVE_BYTES.get() - layout.size() as isize);
        // SAFETY: the pointer came from `alloc` above with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// A broker without users.
struct Empty;

impl Users for Empty {
    fn credential(&self, _: &str, _: Hash) -> Option<Credential> {
        None
    }

    fn newest_credential(&self, _: &str) -> Option<Credential> {
        None
    }

    fn decoy_key(&self) -> [u8; 16] {
        [0; 16]
    }

    fn delegation(&self, _: &str, _: Hash) -> Option<Account> {
        None
    }
}

impl Service for Empty {
    fn call(&self, _: Request) -> LocalFuture<Response> {
        Box::pin(async { Response::None })
    }

    fn http(&self, _: HttpRequest, _: chronik_net::service::Proofs) -> LocalFuture<HttpResponse> {
        Box::pin(async { HttpResponse::text(404, "") })
    }
}

struct Target {
    shard: rt::Shard,
    listener: Rc<Listener>,
}

impl Target {
    /// Checks the most that a connection keeps after an attack of any size, and returns it.
    async fn check(&self, name: &str, attack: impl AsyncFn(rt::Stream, usize)) -> isize {
        let mut most = (0, 0);
        for size_bytes in (0..26 << 10).step_by(350) {
            most = most.max((self.kept_bytes(&attack, size_bytes).await, size_bytes));
        }
        println!("{name}: {} bytes are kept after an attack of {} bytes", most.0, most.1);
        assert!(most.0 > 0, "{name}: no connection has stayed open");
        most.0
    }

    async fn kept_bytes(&self, attack: &impl AsyncFn(rt::Stream, usize), size: usize) -> isize {
        let (shard, network) = (&self.shard, Network::new(Limits::default(), 1 << 30));
        // A password waits for its check, as it does when many clients guess at once.
        let _busy = network.password_checks.acquire(1).await;
        let port = shard.listen(rt::ListenOptions::new(([127, 0, 0, 1], 0).into())).unwrap();
        let client = shard.connect(port.local_addr()).await.unwrap();
        let stream = shard.adopt(port.accept().await.unwrap());
        // The clone keeps the socket, whose buffers would be in the kernel.
        let (socket, listener, service) = (stream.clone(), self.listener.clone(), Rc::new(Empty));
        let serving = serve_on_listener(listener, shard.clone(), socket, network.clone(), service);
        let serving = shard.spawn(serving);
        attack(client.clone(), size).await;
        shard.sleep(MOMENT).await;
        if serving.is_finished() {
            return 0;
        }
        let before = LIVE_BYTES.get();
        drop(serving);
        shard.sleep(MOMENT).await;
        before - LIVE_BYTES.get()
    }
}

/// The authority, and the keystore that it has issued to a node.
fn certificates() -> (Authorities, String) {
    let authority = Authority::generate(std::time::UNIX_EPOCH.elapsed().unwrap()).unwrap();
    let trusted = Authorities::parse(authority.certificate_pem().unwrap().as_bytes()).unwrap();
    (trusted, authority.issue(Role::Node, 1).unwrap())
}

fn tls_listener(pem: &str, clients: &ClientAuth) -> Listener {
    let acceptor =
        Acceptor::new(Keystore::parse(pem.as_bytes()).unwrap(), clients, &Default::default())
            .unwrap();
    Listener { tls: Some(Reloadable::new(acceptor)), ..Listener::plaintext() }
}

/// The certificate in a keystore. Anybody may know it: only its key is secret.
fn certificate(pem: &str) -> Vec<u8> {
    let digits = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let text = pem.split("-----").skip_while(|it| *it != "BEGIN CERTIFICATE").nth(1).unwrap();
    let values = text.bytes().filter_map(|byte| digits.iter().position(|it| *it == byte));
    let bits: Vec<_> = values.flat_map(|it| (0..6).rev().map(move |bit| it >> bit & 1)).collect();
    let (bytes, _) = bits.as_chunks::<8>();
    bytes.iter().map(|bits| bits.iter().fold(0, |byte, bit| byte << 1 | *bit as u8)).collect()
}

/// `head`, then the length of `body` in `length_bytes` bytes, then `body`.
fn framed(head: &[u8], length_bytes: usize, body: &[u8]) -> Vec<u8> {
    [head, &(body.len() as u32).to_be_bytes()[4 - length_bytes..], body].concat()
}

/// The handshake of a TLS 1.2 client, up to the point where it must prove that it has the key.
async fn send_handshake(socket: rt::Stream, padding_bytes: usize, chain: &[&[u8]]) {
    // X25519 and P-256, uncompressed points, ECDSA with SHA-256, the extended master secret.
    let offers =
        b"\0\x0a\0\x06\0\x04\0\x1d\0\x17\0\x0b\0\x02\x01\0\0\x0d\0\x04\0\x02\x04\x03\0\x17\0\0";
    let extensions = [offers.to_vec(), framed(b"\0\x15", 2, &vec![0; padding_bytes])].concat();
    // The version, the random bytes, no session, one cipher suite, no compression.
    let head = [&b"\x03\x03"[..], &[7; 32], b"\0\0\x02\xc0\x2b\x01\0"].concat();
    let chain: Vec<u8> = chain.iter().flat_map(|it| framed(&[], 3, it)).collect();
    let messages = [
        framed(&[1], 3, &framed(&head, 2, &extensions)),
        framed(&[11], 3, &framed(&[], 3, &chain)),
        framed(&[16], 3, &framed(&[], 1, &[9; 32])),
    ];
    let chunks = messages.iter().flat_map(|message| message.chunks(1 << 14));
    let records = chunks.map(|chunk| Bytes::from(framed(b"\x16\x03\x03", 2, chunk)));
    let _ = socket.write_all(&mut records.collect()).await;
}

#[test]
fn a_tls_handshake_keeps_little_memory() {
    let most = rt::sim::run(1, |shard| async move {
        let (trusted, pem) = certificates();
        let listener = Rc::new(tls_listener(&pem, &ClientAuth::Required(trusted)));
        let (target, leaf) = (Target { shard, listener }, &certificate(&pem)[..]);
        let long_hello = async |socket, size| send_handshake(socket, size, &[leaf]).await;
        let long_entry =
            async |socket, size| send_handshake(socket, 0, &[leaf, &vec![0; size]]).await;
        let many_entries = async |socket, size: usize| {
            send_handshake(socket, 0, &[vec![leaf], vec![&[][..]; size / 3]].concat()).await
        };
        [
            target.check("a long hello", long_hello).await,
            target.check("a long certificate", long_entry).await,
            target.check("many empty certificates", many_entries).await,
        ]
    });
    assert!(most.iter().all(|kept| *kept <= KEPT_MAX_BYTES), "{most:?}");
}

/// Sends a frame with a text of this size, and begins the next one, so that all buffers are in use.
async fn send_login(mut client: Client, mechanism: Option<Mechanism>, size: usize) {
    let text = "a".repeat(size);
    let frame = match mechanism {
        None => {
            let versions = ApiVersionsRequest::default().with_client_software_version("1".into());
            client.encode(&versions.with_client_software_name(text.into()), 3)
        }
        Some(mechanism) => {
            let handshake = SaslHandshakeRequest::default().with_mechanism(mechanism.name().into());
            client.call(&handshake, 1).await.unwrap();
            let token = match mechanism {
                Mechanism::Plain => format!("\0a\0{text}"),
                _ => format!("n,,n=a{text},r={text:.255}1"),
            };
            client.encode(&SaslAuthenticateRequest::default().with_auth_bytes(token.into()), 2)
        }
    };
    // The beginning of a SaslAuthenticate request of the greatest length.
    let mut next = b"\0\0\x30\0\0\x24\0\x02".to_vec();
    next.resize(11_800usize.saturating_sub(size).max(8), 0);
    let _ = client.send_bytes([&frame.unwrap()[..], &next].concat().into()).await;
}

#[test]
fn a_login_keeps_little_memory() {
    let most = rt::sim::run(1, |shard| async move {
        let (trusted, pem) = certificates();
        let (trust, mut most) = (Trust::new(&trusted, None).unwrap(), Vec::new());
        for listener in [Listener::plaintext(), tls_listener(&pem, &ClientAuth::None)] {
            let (mechanisms, users) = (Mechanism::ALL.into(), Rc::new(Empty));
            let sasl = Some(Rc::new(Sasl {
                mechanisms,
                session_max: None,
                users,
                issuer: None,
                refresh_keys: Box::new(|| Box::pin(async {})),
            }));
            let has_tls = listener.tls.is_some();
            let target =
                Target { shard: shard.clone(), listener: Rc::new(Listener { sasl, ..listener }) };
            for mechanism in [None, Some(Mechanism::Plain), Some(Mechanism::Scram(Hash::Sha512))] {
                let attack = async |socket: rt::Stream, size| {
                    let transport = match has_tls {
                        true => Transport::connect(socket, NODE_NAME, &trust).await.unwrap(),
                        false => socket.into(),
                    };
                    send_login(Client::over(transport, "eve"), mechanism, size).await
                };
                most.push(target.check(&format!("{mechanism:?}, TLS {has_tls}"), attack).await);
            }
        }
        most
    });
    assert!(most.iter().all(|kept| *kept <= KEPT_MAX_BYTES), "{most:?}");
}
