//! The secret of a delegation token (KIP-48): the HMAC-SHA-512 of its id under a key of the cluster.
//!
//! The HMAC is never stored. Its fingerprint is, so a new key makes all older tokens invalid.

use super::Hash;
use crate::Secret;

pub struct TokenHmac(pub Vec<u8>);

impl TokenHmac {
    pub fn new(key: &Secret, id: &str) -> TokenHmac {
        TokenHmac(Hash::Sha512.sign(key.reveal().as_bytes(), id))
    }

    /// With this and the id, a client logs in by SCRAM.
    pub fn password(&self) -> Secret {
        Secret::new(data_encoding::BASE64.encode(&self.0))
    }

    pub fn fingerprint(&self) -> String {
        data_encoding::HEXLOWER.encode(&Hash::Sha256.digest(&self.0))
    }
}
