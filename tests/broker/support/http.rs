//! A plain HTTP request on the Kafka port, as `curl` would send it.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use super::PATIENCE;

pub struct Answer {
    pub status: u16,
    pub head: String,
    pub body: String,
}

/// `METHOD path` with an empty body; the connection is closed afterwards.
pub fn request(port: u16, method: &str, path: &str) -> Answer {
    request_with(port, method, path, "Host: localhost\r\n")
}

/// As [`request`], with these headers; each ends its line.
pub fn request_with(port: u16, method: &str, path: &str, headers: &str) -> Answer {
    send(port, method, path, headers, "")
}

/// As [`request_with`], with a body.
pub fn send(port: u16, method: &str, path: &str, headers: &str, body: &str) -> Answer {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let text = format!(
        "{method} {path} HTTP/1.1\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()
    );
    stream.write_all(text.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("an HTTP answer");
    let status = head.split_whitespace().nth(1).and_then(|code| code.parse().ok());
    Answer { status: status.expect("a status"), head: head.into(), body: body.into() }
}

pub fn get(port: u16, path: &str) -> Answer {
    request(port, "GET", path)
}
