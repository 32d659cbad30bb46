//! A plain HTTP request on the Kafka port, as `curl` would send it.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use super::TIMEOUT;

pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: String,
}

/// `METHOD path` with an empty body; the connection is closed afterwards.
pub fn request(port: u16, method: &str, path: &str) -> Response {
    request_with(port, method, path, "Host: localhost\r\n")
}

/// As [`request`], with these headers; each ends its line.
pub fn request_with(port: u16, method: &str, path: &str, headers: &str) -> Response {
    send(port, method, path, headers, "")
}

/// As [`request_with`], with a body.
pub fn send(port: u16, method: &str, path: &str, headers: &str, body: &str) -> Response {
    try_send(port, method, path, headers, body).unwrap()
}

fn try_send(
    port: u16,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> io::Result<Response> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let text = format!(
        "{method} {path} HTTP/1.1\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()
    );
    stream.write_all(text.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let status = head.split_whitespace().nth(1).and_then(|code| code.parse().ok());
    Ok(Response { status: status.expect("a status"), head: head.into(), body: body.into() })
}

pub fn get(port: u16, path: &str) -> Response {
    request(port, "GET", path)
}

/// For a broker that may not serve yet. An accepted connection does not prove that it does, because
/// the checks for a free port also listen for a moment.
pub fn try_get(port: u16, path: &str) -> io::Result<Response> {
    try_send(port, "GET", path, "Host: localhost\r\n", "")
}
