//! How a client connects to the brokers of one cluster: TLS, and the login.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use net::client::{Client, ClientError};
use security::sasl::{kerberos, Mechanism};
use security::tls::{explain, Transport, Trust};
use security::Secret;

#[derive(Default)]
pub struct Credentials {
    pub client_id: &'static str,
    pub tls: Option<Trust>,
    pub sasl: Option<Login>,
}

#[derive(Clone)]
pub enum Login {
    /// For OAUTHBEARER the password is the token, and there is no user.
    Password {
        mechanism: Mechanism,
        user: String,
        password: Secret,
    },
    Kerberos(Arc<kerberos::Client>),
}

impl Credentials {
    /// Connects to `host` at one of its addresses, and logs in.
    pub async fn connect(
        &self,
        shard: &rt::Shard,
        host: &str,
        address: SocketAddr,
    ) -> Result<Client, ClientError> {
        let mut client = self.open(shard, host, address).await?;
        match &self.sasl {
            None => Ok(client),
            Some(Login::Password { mechanism, user, password }) => {
                client.log_in(shard, *mechanism, user, password).await.map(|_| client)
            }
            Some(Login::Kerberos(kerberos)) => {
                let again = self.open(shard, host, address);
                Box::pin(with_kerberos(client, again, kerberos, host)).await
            }
        }
    }

    async fn open(
        &self,
        shard: &rt::Shard,
        host: &str,
        address: SocketAddr,
    ) -> Result<Client, ClientError> {
        let stream = shard.connect(address).await?;
        let failed = |error| ClientError::Login(format!("TLS with {address}: {}", explain(&error)));
        let transport = match &self.tls {
            Some(trust) => Transport::connect(stream, host, trust).await.map_err(failed)?,
            None => stream.into(),
        };
        Ok(Client::over(transport, self.client_id))
    }
}

/// A broker closes the connection after a refusal, so a ticket for another name needs the one of `again`.
async fn with_kerberos(
    mut client: Client,
    again: impl Future<Output = Result<Client, ClientError>>,
    kerberos: &kerberos::Client,
    host: &str,
) -> Result<Client, ClientError> {
    let first = kerberos.begin(host).await.map_err(|it| ClientError::Login(it.to_string()))?;
    let service = first.1.service().to_owned();
    let Err(refusal) = client.log_in_with_kerberos(first).await else { return Ok(client) };
    let Some(second) = kerberos.begin_again(host, &service).await else { return Err(refusal) };
    let mut client = again.await?;
    client.log_in_with_kerberos(second).await.map(|_| client).map_err(|_| refusal)
}
