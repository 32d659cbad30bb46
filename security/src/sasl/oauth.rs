//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): signed JSON web tokens of one issuer.
//!
//! Only asymmetric algorithms are accepted, and only keys of the operator's key set: nothing in a
//! token names a key source. One of its claims is the user. The time is an argument.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::crypto::{CryptoProvider, JwkUtils, JwtVerifier};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{signature, Algorithm, DecodingKey, DecodingKeyKind, Validation};
use ring::signature as schemes;
use serde_json::Value;

use crate::Reloadable;

/// By so much the clock of the issuer may differ.
const SKEW_MS: f64 = 30_000.0;

/// For a token without a key id. Each attempt takes about 50 us of the shard.
const KEYS_TRIED_MAX: usize = 16;

/// Whose tokens are accepted.
#[derive(Clone, Debug)]
pub struct Issuer {
    pub name: String,
    /// A token must be meant for one of these.
    pub audiences: Vec<String>,
    pub keys: Reloadable<KeySet>,
    /// The claim that names the user.
    pub user_claim: String,
}

/// Public keys with their ids (RFC 7517).
#[derive(Clone, Default)]
pub struct KeySet(Arc<[(Option<String>, DecodingKey)]>);

impl KeySet {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Leaves out keys that cannot verify a signature here.
    pub fn parse(json: &[u8]) -> io::Result<KeySet> {
        let set: Value = serde_json::from_slice(json).unwrap_or_default();
        let all = set["keys"].as_array().into_iter().flatten();
        let keys = all.filter(|key| key["kty"] != "oct" && key["use"] != "enc").filter_map(|key| {
            let key = serde_json::from_value(key.clone()).ok()?;
            let public = DecodingKey::from_jwk(&key).ok()?;
            Some((key.common.key_id, public))
        });
        let none = || io::Error::other("it must be a JSON web key set with a public signing key");
        Some(KeySet(keys.collect())).filter(|set| !set.0.is_empty()).ok_or_else(none)
    }
}

impl Issuer {
    /// The refusal after which newer keys may help.
    pub const UNKNOWN_KEY: &str = "the key of the token is not in the key set";

    /// Takes the client's first message. Returns the user and the time for which the token is still
    /// valid, or the reason for the log.
    pub fn verify(&self, message: &[u8], now_ms: i64) -> Result<(String, Duration), String> {
        self.verify_with_groups(message, now_ms, None).map(|(user, left, _)| (user, left))
    }

    /// Also returns the groups in a claim, whose name may be a path such as `realm_access.roles`.
    #[doc(hidden)]
    pub fn verify_with_groups(
        &self,
        message: &[u8],
        now_ms: i64,
        groups_claim: Option<&str>,
    ) -> Result<(String, Duration, Vec<String>), String> {
        let (authorization_id, token) = parts(message).ok_or("the message has no bearer token")?;
        let claims = self.claims(token)?;
        let ahead_ms = |name: &str| claims[name].as_f64().map(|time| time * 1e3 - now_ms as f64);
        let is_past =
            |name: &str| claims[name].is_null() || ahead_ms(name).is_some_and(|ms| ms <= SKEW_MS);
        if claims["iat"].is_null() {
            return Err("the token has no `iat` claim".into());
        }
        if !is_past("nbf") || !is_past("iat") {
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
        match authorization_id.is_empty() || authorization_id.strip_prefix("a=") == Some(user) {
            true => {
                let groups = groups_claim.map(|name| groups(&claims, name)).transpose()?;
                Ok((user.to_owned(), left, groups.unwrap_or_default()))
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
        let mut rules = Validation::new(header.alg);
        rules.set_required_spec_claims(&["iss", "aud"]);
        rules.set_issuer(&[&self.name]);
        rules.set_audience(&self.audiences);
        // The library would read the clock.
        rules.validate_exp = false;
        let keys = self.keys.current();
        // Without an id on both sides, any key may be meant.
        let meant = keys
            .0
            .iter()
            .filter(|(id, _)| id.is_none() || header.kid.is_none() || *id == header.kid);
        for (id, key) in meant.take(KEYS_TRIED_MAX) {
            let error = match jsonwebtoken::decode(token, key, &rules) {
                Ok(token) => return Ok(token.claims),
                Err(error) => error,
            };
            let is_other_key = matches!(
                error.kind(),
                ErrorKind::InvalidSignature
                    | ErrorKind::InvalidAlgorithm
                    | ErrorKind::InvalidKeyFormat
            );
            if !is_other_key || id.is_some() && header.kid.is_some() {
                return Err(format!("the token is refused: {error}"));
            }
        }
        Err(Issuer::UNKNOWN_KEY.into())
    }
}

/// Sorted. A claim that cannot be read is an error, because its user would escape a Deny.
fn groups(claims: &Value, name: &str) -> Result<Vec<String>, String> {
    let nested = || name.trim_start_matches("$.").split('.').fold(claims, |it, part| &it[part]);
    let groups: Option<Vec<&str>> = match claims.get(name).unwrap_or_else(nested) {
        Value::Null => Some(Vec::new()),
        Value::String(list) => Some(list.split(',').map(str::trim).collect()),
        Value::Array(list) => list.iter().map(Value::as_str).collect(),
        _ => None,
    };
    let mut groups = groups.ok_or_else(|| format!("the claim `{name}` is not a list of names"))?;
    groups.sort_unstable();
    Ok(groups.into_iter().map(str::to_owned).collect())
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
    jwk_utils: JwkUtils::new_unimplemented(),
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
                // Some issuers write the modulus with a sign byte.
                let n = n.strip_prefix(&[0]).unwrap_or(n);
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
    fn groups_come_from_a_list_a_text_or_a_nested_claim() {
        let claims = json!({"a": ["y", "x"], "b": "x, y", "c": {"d": ["x", "y"]}, "e.f": "x,y"});
        for name in ["a", "b", "c.d", "$.c.d", "e.f"] {
            assert_eq!(groups(&claims, name).unwrap(), ["x", "y"], "{name}");
        }
        assert_eq!(groups(&claims, "a.b.c"), Ok(Vec::new()));
        assert!(groups(&claims, "c").is_err());
    }

    #[test]
    fn only_a_signed_current_token_of_the_issuer_for_this_audience_is_accepted() {
        let random = ring::rand::SystemRandom::new();
        let private = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&ES256, private.as_ref(), &random).unwrap();
        let point = key.public_key().as_ref();
        let (x, y) = (BASE64.encode(&point[1..33]), BASE64.encode(&point[33..]));
        let set = json!({"keys": [{"kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y}]});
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
            parts[usize::from(!["alg", "kid"].contains(&field))][field] = value;
            let text = parts.map(|part| BASE64.encode(part.to_string().as_bytes())).join(".");
            let signed = BASE64.encode(&sign(text.as_bytes()));
            let message = format!("n,a=al,\x01auth=Bearer {text}.{signed}\x01\x01");
            issuer.verify(message.as_bytes(), 1_000_000)
        };
        assert_eq!(verify("iat", json!(1020), &sign), Ok(("al".into(), Duration::from_secs(130))));
        assert!(verify("kid", json!(null), &sign).is_ok());
        assert_eq!(verify("kid", json!("new"), &sign), Err(Issuer::UNKNOWN_KEY.into()));
        assert_eq!(verify("kid", json!(null), &|_| sign(b"")), Err(Issuer::UNKNOWN_KEY.into()));
        for field in ["sub", "iss", "aud", "exp", "alg"] {
            for value in [json!(null), json!("none"), json!(960), json!([])] {
                assert!(verify(field, value.clone(), &sign).is_err(), "{field} = {value}");
            }
        }
        assert!(verify("iat", json!(null), &sign).is_err());
        assert!(verify("nbf", json!(1040), &sign).is_err());
        assert!(verify("iat", json!(1020), &|_| sign(b"another text")).is_err());
        let as_secret = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, point);
        let forge = |text: &[u8]| ring::hmac::sign(&as_secret, text).as_ref().to_vec();
        assert!(verify("alg", json!("HS256"), &forge).is_err());
    }
}
