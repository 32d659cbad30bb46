//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): signed JSON web tokens of one issuer.
//!
//! Only asymmetric algorithms are accepted, and only keys of the operator's key set: nothing in a
//! token names a key source. One of its claims is the user. The time is an argument.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{signature, Algorithm, DecodingKey, DecodingKeyKind, Validation};
use ring::signature as schemes;
use serde_json::Value;

use super::GroupsClaim;
use crate::Reloadable;

/// By so much the clock of the issuer may differ.
const SKEW_MS: f64 = 30_000.0;

/// For a token without a key id. Each attempt takes about 50 us of the shard.
const KEYS_TRIED_MAX: usize = 16;

const NO_KEY: &str = "it must be a JSON web key set with a public signing key";

/// Whose tokens are accepted.
#[derive(Clone, Debug)]
pub struct Issuer {
    pub name: String,
    /// A token must be meant for one of these. Without any, its audience is not checked.
    pub audiences: Vec<String>,
    pub keys: Reloadable<KeySet>,
    /// The claim that names the user.
    pub user_claim: String,
}

/// Public keys with their ids (RFC 7517).
#[derive(Clone, Default)]
pub struct KeySet {
    keys: Arc<[Key]>,
    unread: Arc<[String]>,
}

struct Key {
    id: Option<String>,
    /// The only one for which the issuer uses it.
    algorithm: Option<String>,
    public: DecodingKey,
}

impl KeySet {
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// Leaves out keys that cannot verify a signature here.
    pub fn parse(json: &[u8]) -> io::Result<KeySet> {
        let set = KeySet::of_issuer(json)?;
        match set.count() {
            0 => Err(io::Error::other([&[NO_KEY.into()], set.unread()].concat().join("; "))),
            _ => Ok(set),
        }
    }

    /// Also accepts a set without a key that can be used. Its issuer has withdrawn the earlier ones.
    pub fn of_issuer(json: &[u8]) -> io::Result<KeySet> {
        let set: Value = serde_json::from_slice(json).unwrap_or_default();
        let all = set["keys"].as_array().ok_or_else(|| io::Error::other(NO_KEY))?;
        let (mut keys, mut unread) = (Vec::new(), Vec::new());
        // Issuers publish their keys for encryption in the same set.
        for (place, key) in all.iter().enumerate().filter(|(_, key)| is_for_signatures(key)) {
            let jwk = serde_json::from_value(unpadded(key)).ok().filter(|_| key["kty"] != "oct");
            let read = jwk.and_then(|jwk| Some((DecodingKey::from_jwk(&jwk).ok()?, jwk.common)));
            if !read.as_ref().is_some_and(|(public, _)| can_verify(key, public)) {
                let name = key["kid"].as_str().map(|id| format!("{:.100}", format!("{id:?}")));
                unread.push(format!(
                    "the key {} verifies no token: it must be a public key for RS256, RS384, RS512 \
                     or PS256 with 2,048 to 8,192 bits, or for ES256 or ES384",
                    name.unwrap_or_else(|| format!("number {}", place + 1))
                ));
            }
            let algorithm = key["alg"].as_str().map(str::to_owned);
            keys.extend(read.map(|(public, common)| Key { id: common.key_id, algorithm, public }));
        }
        Ok(KeySet { keys: keys.into(), unread: unread.into() })
    }

    /// A sentence for each signing key that verifies no token.
    pub fn unread(&self) -> &[String] {
        &self.unread
    }
}

/// Some issuers write the numbers of a key in ordinary Base64, which Kafka accepts.
fn unpadded(key: &Value) -> Value {
    let mut key = key.clone();
    for name in ["n", "e", "x", "y"] {
        if let Some(Value::String(text)) = key.get_mut(name) {
            *text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
        }
    }
    key
}

/// Some issuers write a number with a sign byte, or in a fixed length.
fn significant(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

fn is_for_signatures(key: &Value) -> bool {
    let is_signing = |operation: &Value| operation == "verify" || operation == "sign";
    key["use"] != "enc" && key["key_ops"].as_array().is_none_or(|all| all.iter().any(is_signing))
}

/// Whether [`Verifier`] implements the key's type, size and algorithm.
fn can_verify(key: &Value, public: &DecodingKey) -> bool {
    match public.kind() {
        DecodingKeyKind::RsaModulusExponent { n, .. } => {
            let is_known = |name| ["RS256", "RS384", "RS512", "PS256"].contains(&name);
            (256..=1024).contains(&significant(n).len()) && key["alg"].as_str().is_none_or(is_known)
        }
        DecodingKeyKind::SecretOrDer(_) => key["crv"] == "P-256" || key["crv"] == "P-384",
    }
}

impl Issuer {
    /// The refusal after which newer keys may help.
    pub const UNKNOWN_KEY: &str = "the key of the token is not in the key set";

    /// Takes the client's first message. Returns the user and the time for which the token is still
    /// valid, or the reason for the log.
    /// Also returns the groups in a [`GroupsClaim`], if the token has that.
    pub fn verify(
        &self,
        message: &[u8],
        now_ms: i64,
        groups_claim: Option<&str>,
    ) -> Result<(String, Duration, Option<Vec<String>>), String> {
        let (authorization_id, token) = parts(message).ok_or("the message has no bearer token")?;
        let claims = self.claims(token)?;
        let ahead_ms = |name: &str| claims[name].as_f64().map(|time| time * 1e3 - now_ms as f64);
        // As in Kafka, it may be in the future: only `nbf` says from when the token is valid.
        if !claims["iat"].is_number() {
            return Err("the token has no `iat` claim".into());
        }
        if !claims["nbf"].is_null() && ahead_ms("nbf").is_none_or(|ms| ms > SKEW_MS) {
            return Err("the token is not valid yet; check the clocks".into());
        }
        let left_ms = ahead_ms("exp").map(|ms| ms + SKEW_MS).filter(|ms| *ms >= 1.0);
        let left = Duration::from_millis(
            left_ms.ok_or("the token has expired")?.min(i32::MAX.into()) as u64,
        );
        let user = claims[&self.user_claim]
            .as_str()
            .filter(|user| !user.is_empty())
            .ok_or_else(|| format!("the token has no `{}` claim", self.user_claim))?;
        // Kafka would trim it, and so apply the ACLs of another name.
        if user.starts_with(|it| it <= ' ') || user.ends_with(|it| it <= ' ') {
            return Err(format!("the `{}` claim begins or ends with a space", self.user_claim));
        }
        match authorization_id.is_empty() || authorization_id.strip_prefix("a=") == Some(user) {
            true => {
                let groups = groups_claim.map(|path| GroupsClaim::parse(path)?.groups(&claims));
                let groups =
                    groups.transpose().map_err(|why| format!("for the user {user:.100}, {why}"));
                Ok((user.to_owned(), left, groups?.flatten()))
            }
            false => Err("the authorization id is not the subject of the token".into()),
        }
    }

    /// Checks signature, issuer and audience.
    fn claims(&self, token: &str) -> Result<Value, String> {
        // It fails if it is installed already.
        let _ = RING.install_default();
        let header =
            jsonwebtoken::decode_header(token).map_err(|_| "the token is not a signed JWT")?;
        // RFC 7515, section 4.1.11.
        if header.crit.is_some() {
            return Err("the token's header `crit` demands an extension that is unknown".into());
        }
        let mut rules = Validation::new(header.alg);
        rules.validate_aud = !self.audiences.is_empty();
        rules.set_required_spec_claims(if rules.validate_aud { &["iss", "aud"] } else { &["iss"] });
        rules.set_issuer(&[&self.name]);
        rules.set_audience(&self.audiences);
        // The library would read the clock.
        rules.validate_exp = false;
        let keys = self.keys.current();
        // Without an id on both sides, any key may be meant.
        let meant = |key: &&Key| key.id.is_none() || header.kid.is_none() || key.id == header.kid;
        let (used, mut refusal) = (format!("{:?}", header.alg), Issuer::UNKNOWN_KEY.to_owned());
        // Keys of different types may share an id (RFC 7517, section 4.5).
        for Key { id, algorithm, public } in keys.keys.iter().filter(meant).take(KEYS_TRIED_MAX) {
            let reason = match algorithm.as_ref().filter(|it| **it != used) {
                Some(own) => format!("it is signed with {used}, but its key is only for {own:.20}"),
                None => match jsonwebtoken::decode(token, public, &rules) {
                    Ok(token) => return Ok(token.claims),
                    Err(error) if is_of_other_key(error.kind()) => error.to_string(),
                    Err(error) => return Err(format!("the token is refused: {error}")),
                },
            };
            if id.is_some() && header.kid.is_some() {
                refusal = format!("the token is refused: {reason}");
            }
        }
        Err(refusal)
    }
}

fn is_of_other_key(error: &ErrorKind) -> bool {
    matches!(
        error,
        ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm | ErrorKind::InvalidKeyFormat
    )
}

/// The field of the authorization id, and the token.
fn parts(message: &[u8]) -> Option<(&str, &str)> {
    let (id, rest) = std::str::from_utf8(message).ok()?.strip_prefix("n,")?.split_once(",\x01")?;
    let value = rest.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((id, token.trim()))
}

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(Verifier(*algorithm, key.clone()))),
    key_utils: KeyUtils::new_unimplemented(),
};

struct Verifier(Algorithm, DecodingKey);

impl JwtVerifier for Verifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl signature::Verifier<Vec<u8>> for Verifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let scheme = match self.0 {
                    Algorithm::RS256 => &schemes::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &schemes::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &schemes::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &schemes::RSA_PSS_2048_8192_SHA256,
                    _ => return Err(signature::Error::new()),
                };
                let (n, e) = (significant(n), significant(e));
                schemes::RsaPublicKeyComponents { n, e }.verify(scheme, message, signed)
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let scheme = match self.0 {
                    Algorithm::ES256 => &schemes::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &schemes::ECDSA_P384_SHA384_FIXED,
                    _ => return Err(signature::Error::new()),
                };
                schemes::UnparsedPublicKey::new(scheme, point).verify(message, signed)
            }
        };
        verified.map_err(|_| signature::Error::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_encoding::BASE64URL_NOPAD as BASE64;
    use ring::signature::{EcdsaKeyPair, KeyPair, ECDSA_P256_SHA256_FIXED_SIGNING as ES256};
    use serde_json::json;

    #[test]
    fn a_signing_key_that_verifies_nothing_is_named() {
        let n = BASE64.encode(&[255; 256]);
        let set = json!({"keys": [
            {"kid": "good", "kty": "RSA", "n": n, "e": "AQAB"},
            {"kid": "padded", "kty": "RSA", "n": data_encoding::BASE64.encode(&[&[0; 3][..], &[255; 256]].concat()), "e": "AQAB"},
            {"kid": "encrypts", "kty": "RSA", "n": n, "e": "AQAB", "key_ops": ["wrapKey"]},
            {"kid": "pss", "kty": "RSA", "n": n, "e": "AQAB", "alg": "PS512"},
            {"kid": "short", "kty": "RSA", "n": "AQAB", "e": "AQAB"},
            {"kid": "edwards", "kty": "OKP", "crv": "Ed25519", "x": "AQAB"},
            {"kid": "shared", "kty": "oct", "k": "AQAB"},
            {"kid": "cut", "kty": "RSA"},
        ]});
        let set = KeySet::parse(set.to_string().as_bytes()).unwrap();
        let named = Vec::from_iter(set.unread().iter().filter_map(|it| it.split('"').nth(1)));
        assert_eq!(named, ["pss", "short", "edwards", "shared", "cut"]);
        assert!(set.keys.iter().all(|key| key.id.as_deref() != Some("encrypts")));
    }

    #[test]
    fn only_a_signed_current_token_of_the_issuer_for_this_audience_is_accepted() {
        let random = ring::rand::SystemRandom::new();
        let private = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&ES256, private.as_ref(), &random).unwrap();
        let point = key.public_key().as_ref();
        let (x, y) = (BASE64.encode(&point[1..33]), BASE64.encode(&point[33..]));
        let set = json!({"keys": [
            {"kty": "RSA", "kid": "k", "n": BASE64.encode(&[255; 256]), "e": "AQAB"},
            {"kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y},
            {"kty": "EC", "crv": "P-256", "kid": "limited", "alg": "ES384", "x": x, "y": y},
        ]});
        let keys = Reloadable::new(KeySet::parse(set.to_string().as_bytes()).unwrap());
        let issuer = Issuer {
            name: "idp".into(),
            audiences: vec!["kafka".into()],
            keys,
            user_claim: "sub".into(),
        };
        let sign = |text: &[u8]| key.sign(&random, text).unwrap().as_ref().to_vec();
        let verify = |field: &str, value: Value, sign: &dyn Fn(&[u8]) -> Vec<u8>| {
            let claims =
                json!({"sub": "al", "iss": "idp", "aud": "kafka", "iat": 990, "exp": 1100});
            let mut parts = [json!({"alg": "ES256", "kid": "k"}), claims];
            parts[usize::from(!["alg", "kid", "crit"].contains(&field))][field] = value;
            let text = parts.map(|part| BASE64.encode(part.to_string().as_bytes())).join(".");
            let signed = BASE64.encode(&sign(text.as_bytes()));
            let message = format!("n,a=al,\x01auth=Bearer {text}.{signed}\x01\x01");
            issuer.verify(message.as_bytes(), 1_000_000, None).map(|(user, left, _)| (user, left))
        };
        assert_eq!(verify("iat", json!(1045), &sign), Ok(("al".into(), Duration::from_secs(130))));
        assert!(verify("kid", json!(null), &sign).is_ok());
        assert!(verify("kid", json!("limited"), &sign).unwrap_err().contains("only for ES384"));
        assert_eq!(verify("kid", json!("new"), &sign), Err(Issuer::UNKNOWN_KEY.into()));
        assert_eq!(verify("kid", json!(null), &|_| sign(b"")), Err(Issuer::UNKNOWN_KEY.into()));
        for field in ["sub", "iss", "aud", "exp", "alg"] {
            for value in [json!(null), json!("none"), json!(960), json!([])] {
                assert!(verify(field, value.clone(), &sign).is_err(), "{field} = {value}");
            }
        }
        assert!(verify("iat", json!(null), &sign).is_err());
        assert!(verify("nbf", json!(1040), &sign).is_err());
        assert!(verify("crit", json!(["b64"]), &sign).is_err());
        assert!(verify("sub", json!("al "), &sign).unwrap_err().contains("space"));
        assert!(verify("iat", json!(1020), &|_| sign(b"another text")).is_err());
        let as_secret = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, point);
        let forge = |text: &[u8]| ring::hmac::sign(&as_secret, text).as_ref().to_vec();
        assert!(verify("alg", json!("HS256"), &forge).is_err());
    }
}
