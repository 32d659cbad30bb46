//! The `sasl.*` client properties of Java and of librdkafka.
//!
//! An OAuth token is requested whenever the file is read: once for a command, and again after a
//! link's source has rejected the last one.

use std::time::Duration;

use client::Login;
use data_encoding::BASE64;
use percent_encoding::{utf8_percent_encode, NON_ALPHANUMERIC};
use security::sasl::{kerberos, Mechanism};
use security::tls::{explain, Trust};
use security::Secret;

use super::Properties;
use crate::cli::client::connect::on_shard;
use crate::input::{properties, text};

const MECHANISM: &[&str] = &["sasl.mechanism", "sasl.mechanisms"];
const JAAS: &[&str] = &["sasl.jaas.config"];
const USER: &[&str] = &["sasl.username"];
const PASSWORD: &[&str] = &["sasl.password"];
const ENDPOINT: &[&str] = &["sasl.oauthbearer.token.endpoint.url"];
const CLIENT_ID: &[&str] =
    &["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"];
const CLIENT_SECRET: &[&str] =
    &["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"];
const SCOPE: &[&str] = &["sasl.oauthbearer.scope"];
const ISSUER_CA: &[&str] = &["https.ca.location", "https.ca.pem"];
const SERVICE: &[&str] = &["sasl.kerberos.service.name"];
const KEYTAB: &[&str] = &["sasl.kerberos.keytab"];
const PRINCIPAL: &[&str] = &["sasl.kerberos.principal"];

pub(super) const KEYS: &[&[&str]] = &[
    MECHANISM,
    JAAS,
    USER,
    PASSWORD,
    ENDPOINT,
    CLIENT_ID,
    CLIENT_SECRET,
    SCOPE,
    ISSUER_CA,
    SERVICE,
    KEYTAB,
    PRINCIPAL,
    // With 0, librdkafka runs no kinit, and we never do.
    &["sasl.kerberos.min.time.before.relogin"],
];

/// The options of a JAAS line that have an effect, each with Strimzi's name for it.
const JAAS_OPTIONS: &[&[&str]] = &[
    &["username"],
    &["password"],
    &["tokenauth"],
    &["serviceName"],
    &["keyTab"],
    &["principal"],
    &["ticketCache"],
    &["clientId", "oauth.client.id"],
    &["clientSecret", "oauth.client.secret"],
    &["scope", "oauth.scope"],
    &["oauth.audience"],
    &["oauth.token.endpoint.uri"],
    &["oauth.access.token"],
];
/// Strimzi's other grants. Without them the client would be somebody else.
const OTHER_GRANTS: [&str; 4] = [
    "oauth.refresh.token",
    "oauth.password.grant",
    "oauth.client.assertion",
    "oauth.sasl.extension",
];

const TOKEN_TIMEOUT: Duration = Duration::from_secs(10);

/// With these, other clients select the grant that is always used here.
pub(super) fn selects_oauth(property: &properties::Property) -> bool {
    let value = property.value.as_deref().unwrap_or_default().to_ascii_lowercase();
    match &*super::key(property) {
        "sasl.login.callback.handler.class" => value.contains("oauth"),
        key => key == "sasl.oauthbearer.method",
    }
}

impl Properties {
    pub(super) fn sasl(&self) -> Result<Login, String> {
        // It is the default of other clients.
        let is_implied =
            self.find(SERVICE).is_some() || self.value(JAAS)?.is_some_and(|it| it.contains("Krb5"));
        if self
            .word(MECHANISM)?
            .map_or(is_implied, |it| it.eq_ignore_ascii_case(kerberos::MECHANISM))
        {
            return Ok(Login::Kerberos(self.kerberos()?.into()));
        }
        let advice =
            "set sasl.mechanism to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI";
        let mechanism = self.word(MECHANISM)?.and_then(|it| Mechanism::named(&it.to_uppercase()));
        let mechanism = mechanism.ok_or_else(|| self.at(MECHANISM, advice))?;
        if self.option(&[], "tokenauth")?.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            return Err(self.at(JAAS, "tokenauth is not supported; use a user's password"));
        }
        // A password is a token too.
        if mechanism == Mechanism::OauthBearer && self.option(PASSWORD, "password")?.is_none() {
            self.refuse(&["sasl.oauthbearer.extensions"])?;
            if self.value(JAAS)?.is_some_and(|it| it.contains(" extension_")) {
                return Err(self.at(JAAS, "the options extension_* are not supported"));
            }
            let is_other_grant =
                |name: &&str| OTHER_GRANTS.iter().any(|start| name.starts_with(start));
            if let Some(name) = self.unused_jaas_options().find(is_other_grant) {
                return Err(self.at(
                    JAAS,
                    &format!("the option {name} is not supported; use a client id and secret"),
                ));
            }
            return Ok(Login::Password {
                mechanism,
                user: String::new(),
                password: Secret::new(self.token()?),
            });
        }
        let user = self.required(USER, "username")?;
        Ok(Login::Password {
            mechanism,
            user,
            password: Secret::new(self.required(PASSWORD, "password")?),
        })
    }

    /// With a keytab, the tickets stay in this process. Otherwise they come from `kinit`.
    fn kerberos(&self) -> Result<kerberos::Client, String> {
        kerberos::load().map_err(|why| self.at(MECHANISM, &why))?;
        let keytab = self.path(KEYTAB)?.or(self.option(&[], "keyTab")?.map(|it| self.located(&it)));
        if let Some((path, Err(error))) = keytab.as_ref().map(|it| (it, std::fs::File::open(it))) {
            return Err(format!("the keytab {}: {error}", path.display()));
        }
        let keytab = keytab.map(|path| format!("FILE:{}", path.display()));
        let principal = self.option(PRINCIPAL, "principal")?;
        let own = keytab
            .as_ref()
            .map(|it| format!("MEMORY:{}", BASE64.encode(format!("{it}{principal:?}").as_bytes())));
        let ticket_cache = own.or(self.option(&[], "ticketCache")?);
        let service_name = self.option(SERVICE, "serviceName")?.unwrap_or("kafka".into());
        Ok(kerberos::Client {
            service_name,
            credentials: kerberos::Credentials { principal, keytab, ticket_cache },
        })
    }

    /// From a file, or with the client credentials grant (RFC 6749, 4.4).
    fn token(&self) -> Result<String, String> {
        if let Some(token) = self.option(&[], "oauth.access.token")? {
            return Ok(token);
        }
        let url = self.required(ENDPOINT, "oauth.token.endpoint.uri")?;
        let failed = |why: String| self.at(ENDPOINT, &format!("cannot get an OAuth token: {why}"));
        if let Some(path) = url.strip_prefix("file:") {
            let token = text::read(path.as_ref()).map_err(|it| failed(it.to_string()))?;
            return Ok(token.trim().to_owned());
        }
        let id = self.required(CLIENT_ID, "clientId")?;
        let login = format!("{id}:{}", self.required(CLIENT_SECRET, "clientSecret")?);
        let mut form = "grant_type=client_credentials".to_owned();
        for (field, names, in_jaas) in
            [("scope", SCOPE, "scope"), ("audience", &[], "oauth.audience")]
        {
            if let Some(value) = self.option(names, in_jaas)? {
                form += &format!("&{field}={}", utf8_percent_encode(&value, NON_ALPHANUMERIC));
            }
        }
        let trust = self.issuer_trust()?;
        let request = hyper::Request::post(url)
            .header("authorization", format!("Basic {}", BASE64.encode(login.as_bytes())))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.into())
            .map_err(|error| failed(error.to_string()))?;
        let response = on_shard(async move |shard| {
            let trust = match trust {
                Some(trust) => Some(trust),
                None => Trust::of_machine(&shard).await.ok(),
            };
            Ok(net::http_client::send(&shard, request, trust.as_ref(), TOKEN_TIMEOUT).await)
        });
        let body = response.map_err(|it| it.message)?.and_then(|it| it.success());
        // The brokers' truststore does not apply to the issuer.
        let store = "the file of https.ca.location or SSL_CERT_FILE";
        let body =
            body.map_err(|error| failed(explain(&error).replace("the truststore", store)))?;
        let document: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let token = document["access_token"].as_str().map(str::to_owned);
        token.ok_or_else(|| failed("the response has no access_token".to_owned()))
    }

    /// From librdkafka's `https.ca.*`, or the JAAS options `ssl.*` and `oauth.ssl.*`, if there are any.
    fn issuer_trust(&self) -> Result<Option<Trust>, String> {
        let mut own = self.clone();
        own.all.retain(|property| ISSUER_CA.contains(&&*super::key(property)));
        own.all
            .iter_mut()
            .for_each(|property| property.name = super::key(property).replace("https", "ssl"));
        let line = self.find(JAAS).map_or(0, |property| property.line);
        own.all.extend(self.jaas_options().filter_map(|(name, value)| {
            Some(properties::Property {
                name: tls_key(name)?.to_owned(),
                value: Some(value),
                literal: None,
                line,
            })
        }));
        (!own.all.is_empty()).then(|| own.tls()).transpose()
    }

    fn jaas_options(&self) -> impl Iterator<Item = (&str, String)> {
        properties::jaas_options(self.value(JAAS).ok().flatten().unwrap_or_default())
    }

    /// The options of the JAAS line that have no effect.
    pub(super) fn unused_jaas_options(&self) -> impl Iterator<Item = &str> {
        // After a misplaced quote, a name could be a part of a password.
        let is_name = |name: &&str| {
            ["oauth.", "ssl.", "unsecured"].iter().any(|start| name.starts_with(start))
        };
        let names = self.jaas_options().map(|(name, _)| name).filter(is_name);
        names.filter(|name| !JAAS_OPTIONS.concat().contains(name) && tls_key(name).is_none())
    }

    /// One of these properties, or else an option of the JAAS line.
    fn option(&self, names: &[&str], in_jaas: &str) -> Result<Option<String>, String> {
        let synonyms = JAAS_OPTIONS.iter().find(|names| names[0] == in_jaas).expect("it is listed");
        let line = self.value(JAAS)?.unwrap_or_default();
        let option = synonyms.iter().find_map(|name| properties::jaas_option(line, name));
        Ok(self.value(names)?.map(str::to_owned).or(option))
    }

    fn required(&self, names: &[&str], in_jaas: &str) -> Result<String, String> {
        let advice = format!("set {}, or {in_jaas}=\"...\" in sasl.jaas.config", names[0]);
        self.option(names, in_jaas)?.ok_or_else(|| self.at(JAAS, &advice))
    }
}

/// The client property that a JAAS option sets for the connection to the issuer.
fn tls_key(option: &str) -> Option<&str> {
    Some(option.trim_start_matches("oauth.")).filter(|key| super::tls::KEYS.concat().contains(key))
}
