//! A small Kafka client over `rt` streams, for the command line and tests.
//!
//! Sends any request in a version that the caller chooses, one after another or pipelined, and
//! checks that responses arrive in order. The caller handles retries, metadata and reconnecting.
//! Responses are checked before they are decoded. Only one task may use a client.

use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{
    encode_request_header_into_buffer, Decodable, HeaderVersion, Request, StrBytes,
};
use security::sasl::{kerberos, Hash, Mechanism, ScramClient};
use security::tls::Transport;
use security::Secret;

use crate::registry::FRAME_MAX_BYTES;
use crate::schema;

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The broker closed the connection, possibly instead of a response.
    #[error("the broker closed the connection")]
    Closed,
    #[error("a request cannot be encoded: {0}")]
    Encode(String),
    #[error("a response cannot be decoded: {0}")]
    Decode(String),
    #[error("the response has correlation id {actual}, expected {expected}")]
    WrongCorrelation { expected: i32, actual: i32 },
    #[error("the response has an invalid length of {0} bytes")]
    BadLength(i32),
    #[error("the login has failed: {0}")]
    Login(String),
}

/// Encodes a request: length, header, body. [`ClientError::Encode`] if a field does not exist in
/// `version`, or if the frame is too long for its length field.
pub fn encode_frame<R: Request>(
    client_id: &StrBytes,
    correlation_id: i32,
    request: &R,
    version: i16,
) -> Result<Bytes, ClientError> {
    let encode_error = |error: &dyn std::fmt::Display| ClientError::Encode(error.to_string());
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(client_id.clone()));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    encode_request_header_into_buffer(&mut frame, &header).map_err(|e| encode_error(&e))?;
    request.encode(&mut frame, version).map_err(|e| encode_error(&e))?;
    let length = i32::try_from(frame.len() - 4).map_err(|e| encode_error(&e))?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    Ok(frame.freeze())
}

/// A connection to one broker.
pub struct Client {
    stream: Transport,
    buffer: BytesMut,
    client_id: StrBytes,
    next_correlation_id: i32,
    /// The correlation id of the next response.
    next_response_id: i32,
}

impl Client {
    /// Opens a connection.
    pub async fn connect(
        shard: &rt::Shard,
        address: SocketAddr,
        client_id: &str,
    ) -> Result<Client, ClientError> {
        let stream = shard.connect(address).await;
        Ok(Client::over(stream?, client_id))
    }

    /// Uses an existing connection.
    pub fn over(stream: impl Into<Transport>, client_id: &str) -> Client {
        Client {
            stream: stream.into(),
            buffer: BytesMut::new(),
            client_id: StrBytes::from_string(client_id.to_owned()),
            next_correlation_id: 1,
            next_response_id: 1,
        }
    }

    /// Logs in, or renews the session. Returns its lifetime in milliseconds, 0 if it has no limit.
    /// For OAUTHBEARER the password is the token.
    pub async fn log_in(
        &mut self,
        shard: &rt::Shard,
        mechanism: Mechanism,
        user: &str,
        password: &Secret,
    ) -> Result<i64, ClientError> {
        match mechanism {
            Mechanism::Scram(hash) => {
                let salted = |salt: &[u8], count| hash.salted_password(password, salt, count);
                self.log_in_salted(shard, hash, user, salted).await
            }
            Mechanism::OauthBearer => {
                self.choose(mechanism.name()).await?;
                let (error, lifetime_ms) = self
                    .send_token(format!("n,,\x01auth=Bearer {}\x01\x01", password.reveal()))
                    .await?;
                let refused = || ClientError::Login("the broker refuses the token".into());
                error.is_empty().then_some(lifetime_ms).ok_or_else(refused)
            }
            Mechanism::Plain => {
                self.choose(mechanism.name()).await?;
                Ok(self.send_token(format!("\0{user}\0{}", password.reveal())).await?.1)
            }
        }
    }

    /// The same with SCRAM, for a client that keeps its salted password; see
    /// [`ScramClient::prove`].
    pub async fn log_in_salted(
        &mut self,
        shard: &rt::Shard,
        hash: Hash,
        user: &str,
        salted: impl FnOnce(&[u8], u32) -> Vec<u8>,
    ) -> Result<i64, ClientError> {
        self.choose(Mechanism::Scram(hash).name()).await?;
        let impostor = || ClientError::Login("the broker has not proved who it is".into());
        let (scram, first) = ScramClient::begin(hash, user, &crate::login::nonce(shard));
        let (salt, _) = self.send_token(first).await?;
        let (proof, expected) = scram.prove(&salt, salted).ok_or_else(impostor)?;
        let (signature, lifetime_ms) = self.send_token(proof).await?;
        (signature == expected).then_some(lifetime_ms).ok_or_else(impostor)
    }

    /// The same with GSSAPI. It takes what [`kerberos::Client::begin`] returns.
    pub async fn log_in_with_kerberos(
        &mut self,
        (mut token, attempt): (Vec<u8>, kerberos::Attempt),
    ) -> Result<i64, ClientError> {
        let failed = |failure: kerberos::Failure| ClientError::Login(failure.to_string());
        let mut attempt = Some(attempt);
        self.choose(kerberos::MECHANISM).await?;
        loop {
            let (response, lifetime_ms) = self.send_token(token).await?;
            let Some(next) = attempt else { return Ok(lifetime_ms) };
            (token, attempt) = next.take(response.into()).await.map_err(failed)?;
        }
    }

    async fn choose(&mut self, name: &'static str) -> Result<(), ClientError> {
        let handshake = SaslHandshakeRequest::default().with_mechanism(name.into());
        let response = self.call(&handshake, 1).await?;
        if response.error_code != 0 {
            let offered = response.mechanisms;
            return Err(ClientError::Login(format!(
                "the listener refuses {name}; it offers {offered:?}"
            )));
        }
        Ok(())
    }

    /// Returns the broker's token and the lifetime of the session.
    async fn send_token(&mut self, token: impl Into<Bytes>) -> Result<(Bytes, i64), ClientError> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let response = self.call(&request, 2).await?;
        match response.error_code {
            0 => Ok((response.auth_bytes, response.session_lifetime_ms)),
            _ => Err(ClientError::Login(response.error_message.unwrap_or_default().to_string())),
        }
    }

    /// Sends a request and waits for its response. Nothing else may be in flight.
    pub async fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        self.send(request, version).await?;
        self.receive::<R>(version).await
    }

    /// Sends a request without waiting. Each request with a response needs a later
    /// [`Client::receive`] of its type and version, in the same order.
    pub async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<(), ClientError> {
        let frame = self.encode(request, version)?;
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1);
        self.send_bytes(frame).await
    }

    /// Sends a request that gets no response (Produce with acks=0).
    pub async fn send_without_response<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<(), ClientError> {
        let frame = self.encode(request, version)?;
        self.send_bytes(frame).await
    }

    /// Receives the next response, and removes its header.
    async fn receive_body(&mut self, header_version: i16) -> Result<Bytes, ClientError> {
        let mut frame = self.receive_frame().await?;
        let header = ResponseHeader::decode(&mut frame, header_version)
            .map_err(|error| ClientError::Decode(error.to_string()))?;
        let expected = self.next_response_id;
        self.next_response_id = self.next_response_id.wrapping_add(1);
        if header.correlation_id != expected {
            let actual = header.correlation_id;
            return Err(ClientError::WrongCorrelation { expected, actual });
        }
        Ok(frame)
    }

    /// Receives the next response.
    pub async fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response, ClientError> {
        let mut body = self.receive_body(R::Response::header_version(version)).await?;
        crate::registry::find(R::KEY)
            .and_then(|api| schema::responses::check(api, version, &body).ok())
            .ok_or_else(|| ClientError::Decode("a length or a count in it is wrong".into()))?;
        R::Response::decode(&mut body, version)
            .map_err(|error| ClientError::Decode(error.to_string()))
    }

    /// Sends the bytes unchanged, for tests of invalid input.
    pub async fn send_bytes(&mut self, bytes: Bytes) -> Result<(), ClientError> {
        Ok(self.stream.write_all(&mut vec![bytes]).await?)
    }

    /// Receives the next frame, without its length field.
    pub async fn receive_frame(&mut self) -> Result<Bytes, ClientError> {
        self.fill(4).await?;
        // The length stays in the buffer, so that a caller can drop this future and call again.
        let length = (&self.buffer[..4]).get_i32();
        if length < 0 || length as u32 > FRAME_MAX_BYTES {
            return Err(ClientError::BadLength(length));
        }
        self.fill(4 + length as usize).await?;
        self.buffer.advance(4);
        Ok(self.buffer.split_to(length as usize).freeze())
    }

    /// The stream under the client.
    pub fn stream(&self) -> &rt::Stream {
        self.stream.socket()
    }

    /// Encodes a complete frame, with its length field and the correlation id of the next request.
    pub fn encode<R: Request>(&self, request: &R, version: i16) -> Result<Bytes, ClientError> {
        encode_frame(&self.client_id, self.next_correlation_id, request, version)
    }

    async fn fill(&mut self, bytes: usize) -> Result<(), ClientError> {
        // Growing step by step would copy a long response several times.
        self.buffer.reserve(bytes.saturating_sub(self.buffer.len()));
        while self.buffer.len() < bytes {
            if self.stream.read_into(&mut self.buffer).await? == 0 {
                return Err(ClientError::Closed);
            }
        }
        Ok(())
    }
}
