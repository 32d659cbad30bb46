//! How a client connects to the brokers of one cluster: TLS, and the login.

use std::net::SocketAddr;

use net::client::{Client, ClientError};
use security::sasl::Mechanism;
use security::tls::{explain, Transport, Trust};
use security::Secret;

#[derive(Default)]
pub struct Credentials {
    pub client_id: &'static str,
    pub tls: Option<Trust>,
    /// With the user and the password.
    pub sasl: Option<(Mechanism, String, Secret)>,
}

impl Credentials {
    /// Connects to `host` at one of its addresses, and logs in.
    pub async fn connect(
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
        let mut client = Client::over(transport, self.client_id);
        if let Some((mechanism, user, password)) = &self.sasl {
            match password.kerberos() {
                Some(kerberos) => client.log_in_with_kerberos(kerberos, host).await?,
                None => client.log_in(shard, *mechanism, user, password).await?,
            };
        }
        Ok(client)
    }
}
