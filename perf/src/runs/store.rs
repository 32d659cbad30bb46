//! Buckets for the rows of the backup: a directory, and a stand-in for S3 on the loopback interface.
//!
//! The stand-in keeps its objects in memory and checks no signatures. It knows only the requests that Chronik
//! sends. It delays each response by a fixed time, and does not limit the bandwidth.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, thread};

use bytes::Bytes;

use super::lab::Tools;
use crate::error::PerfError;

/// The broker gets no other variables, so it finds neither real credentials nor a proxy.
const ENVIRONMENT: &str =
    "env -i AWS_ACCESS_KEY_ID=dummy AWS_SECRET_ACCESS_KEY=dummy AWS_EC2_METADATA_DISABLED=true";

/// What a broker needs in order to use a bucket.
pub(crate) struct Access {
    pub tools: Tools,
    flags: Vec<String>,
}

impl Access {
    pub(crate) fn none(tools: &Tools) -> Access {
        Access { tools: tools.clone(), flags: Vec::new() }
    }

    pub(crate) fn flags(&self) -> Vec<&str> {
        self.flags.iter().map(String::as_str).collect()
    }
}

/// The bucket of the backend `local`. Dropping it removes the objects.
pub(crate) struct Directory(PathBuf);

impl Directory {
    pub(crate) fn new(tools: &Tools) -> Result<Directory, PerfError> {
        let path = tools.work.join(format!("bucket-{}", std::process::id()));
        fs::create_dir(&path).map_err(PerfError::io(path.display().to_string()))?;
        Ok(Directory(path))
    }

    pub(crate) fn access(&self, tools: &Tools) -> Access {
        let flags = vec!["--object-store-path".to_owned(), self.0.display().to_string()];
        Access { tools: tools.clone(), flags }
    }

    /// No object is ever overwritten, so each one stands for a PUT request.
    pub(crate) fn objects(&self) -> usize {
        fn files(path: &Path) -> usize {
            fs::read_dir(path).map_or(1, |all| all.flatten().map(|it| files(&it.path())).sum())
        }
        files(&self.0)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Behaviour {
    pub delay: Duration,
    /// Responds to everything with 503.
    pub is_down: bool,
    /// Stores remote segments and packs as empty objects, so that a full load does not fill the memory.
    pub forgets_records: bool,
}

#[derive(Default)]
struct State {
    behaviour: Behaviour,
    objects: BTreeMap<String, Bytes>,
    has_ended: bool,
}

pub(crate) struct StandIn {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl StandIn {
    pub(crate) fn start(behaviour: Behaviour) -> Result<StandIn, PerfError> {
        let listener = TcpListener::bind("127.0.0.1:0").map_err(PerfError::io("the store"))?;
        let address = listener.local_addr().map_err(PerfError::io("the store"))?;
        let state = Arc::new(Mutex::new(State { behaviour, ..State::default() }));
        let shared = state.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !lock(&shared).has_ended) {
                let shared = shared.clone();
                thread::spawn(move || serve(&stream, &shared));
            }
        });
        Ok(StandIn { address, state })
    }

    pub(crate) fn behave(&self, behaviour: Behaviour) {
        lock(&self.state).behaviour = behaviour;
    }

    pub(crate) fn access(&self, tools: &Tools) -> Access {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect();
        let flags = format!(
            "--object-store-backend s3 --object-store-bucket b --object-store-endpoint http://{}",
            self.address
        );
        let tools = Tools { server_prefix: words(ENVIRONMENT), ..tools.clone() };
        Access { tools, flags: words(&flags) }
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        lock(&self.state).has_ended = true;
        // Wakes the listener.
        let _ = TcpStream::connect(self.address);
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("no holder panics")
}

#[derive(Default)]
struct Request {
    method: String,
    /// Without the bucket.
    key: String,
    query: String,
    /// The first and the last byte.
    range: Option<(usize, usize)>,
    length: u64,
}

impl Request {
    fn read(reader: &mut impl BufRead) -> Option<Request> {
        let mut lines = reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let first = lines.next()?;
        let mut words = first.split(' ');
        let (method, target) = (words.next()?.to_owned(), words.next()?);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (key, query) = (path.get(3..).unwrap_or("").to_owned(), query.replace("%2F", "/"));
        let mut request = Request { method, key, query, ..Request::default() };
        for line in lines.map(|line| line.to_ascii_lowercase()) {
            if let Some(length) = line.strip_prefix("content-length: ") {
                request.length = length.parse().ok()?;
            } else if let Some(range) = line.strip_prefix("range: bytes=") {
                let (first, last) = range.split_once('-')?;
                request.range = Some((first.parse().ok()?, last.parse().ok()?));
            }
        }
        Some(request)
    }

    fn parameter(&self, name: &str) -> &str {
        let mut pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|pair| pair.0 == name).map_or("", |pair| pair.1)
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::with_capacity(256 << 10, stream);
    while let Some(request) = Request::read(&mut reader) {
        let behaviour = lock(state).behaviour;
        let has_records = ["/segments/", "/packs/"].iter().any(|it| request.key.contains(it));
        let (mut sent, mut body) = (reader.by_ref().take(request.length), Vec::new());
        if behaviour.forgets_records && has_records {
            io::copy(&mut sent, &mut io::sink())?;
        } else {
            body.resize(request.length as usize, 0);
            sent.read_exact(&mut body)?;
        }
        thread::sleep(behaviour.delay);
        let (status, header, body) = match behaviour.is_down {
            true => (503, String::new(), Bytes::new()),
            false => respond(&request, body, &mut lock(state).objects),
        };
        let head = format!(
            "HTTP/1.1 {status} -\r\nETag: \"0\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
             {header}Content-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes())?;
        if request.method != "HEAD" {
            stream.write_all(&body)?;
        }
    }
    Ok(())
}

/// The status, a further line of the head, and the body.
fn respond(
    request: &Request,
    body: Vec<u8>,
    objects: &mut BTreeMap<String, Bytes>,
) -> (u16, String, Bytes) {
    let plain = |status, text: String| (status, String::new(), Bytes::from(text));
    match (&*request.method, objects.get(&request.key), request.range) {
        ("PUT", Some(_), _) => plain(412, String::new()),
        ("PUT", None, _) => {
            objects.insert(request.key.clone(), body.into());
            plain(200, String::new())
        }
        ("POST", ..) => {
            let text = String::from_utf8_lossy(&body);
            let keys = text.split("<Key>").skip(1).filter_map(|rest| rest.split('<').next());
            let mut deleted = String::new();
            for key in keys {
                objects.remove(key);
                deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
            }
            plain(200, format!("<DeleteResult>{deleted}</DeleteResult>"))
        }
        ("GET", ..) if request.key.is_empty() => plain(200, list(request, objects)),
        (_, None, _) => plain(404, String::new()),
        (_, Some(object), None) => (200, String::new(), object.clone()),
        (_, Some(object), Some((first, _))) if first >= object.len() => plain(416, String::new()),
        (_, Some(object), Some((first, last))) => {
            let last = last.min(object.len() - 1);
            let header = format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len());
            (206, header, object.slice(first..=last))
        }
    }
}

fn list(request: &Request, objects: &BTreeMap<String, Bytes>) -> String {
    let (prefix, after) = (request.parameter("prefix"), request.parameter("start-after"));
    let mut text = "<ListBucketResult>".to_owned();
    for (key, object) in objects.iter().filter(|it| it.0.starts_with(prefix) && **it.0 > *after) {
        text += &format!(
            "<Contents><Key>{key}</Key><Size>{}</Size>\
             <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
            object.len()
        );
    }
    text + "</ListBucketResult>"
}
