//! What a broker stores of a password (RFC 5802, section 3). It is not enough to log in.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

use crate::Secret;

/// The iterations that Kafka allows.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

/// The numbers are those of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    Sha256 = 1,
    Sha512 = 2,
}

impl Hash {
    /// The stronger one is first.
    pub const ALL: [Hash; 2] = [Hash::Sha512, Hash::Sha256];

    pub fn from_code(code: i8) -> Option<Hash> {
        Hash::ALL.into_iter().find(|hash| *hash as i8 == code)
    }

    pub fn output_bytes(self) -> usize {
        self.algorithm().digest_algorithm().output_len()
    }

    pub fn salted_password(self, password: &Secret, salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Hash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.output_bytes()];
        pbkdf2::derive(algorithm, iterations, salt, password.reveal().as_bytes(), &mut salted);
        salted
    }

    pub(super) fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithm(), key), text.as_bytes()).as_ref().to_vec()
    }

    pub(super) fn digest(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithm().digest_algorithm(), bytes).as_ref().to_vec()
    }

    fn algorithm(self) -> hmac::Algorithm {
        match self {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub hash: Hash,
    pub iterations: u32,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl Credential {
    pub fn of_password(hash: Hash, password: &Secret, entropy: [u8; 16]) -> Credential {
        let (salt, iterations) = (salt(hash, &entropy, ""), *ITERATIONS.start());
        let salted = hash.salted_password(password, &salt, iterations);
        Credential::of_salted(hash, &salted, &salt, iterations)
    }

    pub fn of_salted(hash: Hash, salted: &[u8], salt: &[u8], iterations: u32) -> Credential {
        let stored_key = hash.digest(&hash.sign(salted, "Client Key"));
        let server_key = hash.sign(salted, "Server Key");
        Credential { hash, iterations, salt: salt.to_vec(), stored_key, server_key }
    }

    /// For a user that does not exist. No password matches, because no digest is empty.
    pub(super) fn decoy(hash: Hash, key: &[u8], user: &str) -> Credential {
        let (salt, iterations) = (salt(hash, key, user), *ITERATIONS.start());
        Credential { hash, iterations, salt, stored_key: Vec::new(), server_key: Vec::new() }
    }

    pub(super) fn has_password(&self, password: &Secret) -> bool {
        let salted = self.hash.salted_password(password, &self.salt, self.iterations);
        self.has_client_key(&self.hash.sign(&salted, "Client Key"))
    }

    pub(super) fn has_client_key(&self, key: &[u8]) -> bool {
        self.hash.digest(key).ct_eq(&self.stored_key).into()
    }
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} with {} iterations", self.hash, self.iterations)
    }
}

/// Digits of base 36, like the salts that Kafka's tools make.
fn salt(hash: Hash, key: &[u8], user: &str) -> Vec<u8> {
    let digit = |byte: &u8| b"0123456789abcdefghijklmnopqrstuvwxyz"[usize::from(byte % 36)];
    hash.sign(key, user).iter().take(25).map(digit).collect()
}
