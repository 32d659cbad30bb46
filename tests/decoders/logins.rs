//! What a client can send before it has authenticated. No input may log in.

use std::rc::Rc;

use net::listener::{Listener, Sasl};
use net::{ApiKey, HttpRequest, HttpResponse, LocalFuture, Request, Response, Service};
use security::sasl::{kerberos, Account, Credential, Hash, Issuer, KeySet, Mechanism, Users};
use security::Reloadable;

pub const KEY_SET: &[u8] = br#"{"keys":[{"kty":"RSA","kid":"k","n":"AQAB","e":"AQAB"}]}"#;

/// The bytes of a connection to a listener with all SASL mechanisms.
pub fn login(bytes: &[u8]) {
    super::simulated::converse(bytes, || {
        let keys = Reloadable::new(KeySet::parse(KEY_SET).expect("a key set"));
        let issuer = Some(Issuer {
            name: "idp".into(),
            audiences: vec!["kafka".into()],
            keys,
            user_claim: "sub".into(),
        });
        let sasl = Sasl {
            mechanisms: Mechanism::ALL.into(),
            session_max: None,
            users: Rc::new(Locked),
            issuer,
            refresh_keys: Box::new(|| Box::pin(async {})),
        };
        (Listener { sasl: Some(sasl.into()), ..Listener::plaintext() }, Rc::new(Locked))
    });
}

/// The responses of the server of an OAuth issuer.
pub fn key_set(bytes: &[u8]) {
    let _ = KeySet::parse(bytes);
}

/// A line of `sasl.kerberos.principal.to.local.rules`, and a line with a principal.
pub fn kerberos_rules(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (rules, principal) = text.split_once('\n').unwrap_or((&text, "a/b@R"));
    let user = kerberos::Rules::parse(rules).ok().and_then(|rules| rules.user(principal, "R"));
    assert!(user.is_none_or(|user| !user.is_empty() && !user.contains(['/', '@'])));
}

/// The file of `ssl_crl_location`, which a truststore can contain too.
pub fn revocations(bytes: &[u8]) {
    let (lists, _) = security::tls::Revocations::read(bytes);
    let _ = lists.doubts(&[]);
    let _ = security::tls::Authorities::parse(bytes).map(|trusted| trusted.findings(&lists));
}

/// Every user exists, and nobody knows a password.
struct Locked;

impl Users for Locked {
    fn credential(&self, _: &str, hash: Hash) -> Option<Credential> {
        Some(Credential::of_salted(hash, b"unknown", b"salt", 1))
    }

    fn newest_credential(&self, user: &str) -> Option<Credential> {
        self.credential(user, Hash::Sha512)
    }

    fn decoy_key(&self) -> [u8; 16] {
        [0; 16]
    }

    fn delegation(&self, _: &str, _: Hash) -> Option<Account> {
        None
    }
}

impl Service for Locked {
    fn call(&self, request: Request) -> LocalFuture<Response> {
        assert_eq!(request.api_key, ApiKey::ApiVersions, "it reached the broker without a login");
        Box::pin(async { Response::None })
    }

    fn http(&self, _: HttpRequest, _: net::service::Proofs) -> LocalFuture<HttpResponse> {
        panic!("HTTP reached the broker without a login")
    }
}
