//! Both sides of SCRAM (RFC 5802, RFC 7677) as Kafka uses it: without SASLprep and channel binding.
//!
//! Each side is made with the first message and ends with the last one. Nonces are arguments.

use data_encoding::BASE64;

use super::{Account, Credential, Hash, Mechanism, Refused, Users, FIRST_MAX_BYTES, ITERATIONS};

/// The client's nonce is kept four times.
const NONCE_MAX_BYTES: usize = 256;

/// A broker that waits for the client's proof.
pub struct ScramServer {
    /// The name of a user, or the id of a delegation token.
    pub user: String,
    is_token: bool,
    credential: Credential,
    /// What the client's last message must repeat.
    binding: String,
    client_nonce: String,
    nonce: String,
    /// The first two messages, as they are signed.
    transcript: String,
}

impl ScramServer {
    /// Takes the client's first message, and returns the response.
    pub fn begin(
        hash: Hash,
        token: &[u8],
        users: &dyn Users,
        own_nonce: &str,
    ) -> Result<(ScramServer, String), Refused> {
        let first = First::parse(token).ok_or(Refused::Credentials(Mechanism::Scram(hash)))?;
        if first.authorization_id.is_some_and(|id| id != first.user) {
            return Err(Refused::AuthorizationId);
        }
        // Equal salts for a user and a token of one name would show that there is no such user.
        let key = [&users.decoy_key()[..], &[first.is_token.into()]].concat();
        let decoy = Credential::decoy(hash, &key, &first.user);
        let credential =
            account(users, &first.user, first.is_token, hash).map_or(decoy, |it| it.credential);
        let nonce = format!("{}{own_nonce}", first.nonce);
        let salt = BASE64.encode(&credential.salt);
        let response = format!("r={nonce},s={salt},i={}", credential.iterations);
        let server = ScramServer {
            user: first.user,
            is_token: first.is_token,
            credential,
            binding: BASE64.encode(&token[..token.len() - first.bare.len()]),
            client_nonce: first.nonce.to_owned(),
            nonce,
            transcript: format!("{},{response}", first.bare),
        };
        Ok((server, response))
    }

    /// Takes the client's proof, and returns that of the broker.
    pub fn finish(&self, token: &[u8], users: &dyn Users) -> Result<(Account, String), Refused> {
        let hash = self.credential.hash;
        // The user may have been deleted or changed since the first message.
        let current = account(users, &self.user, self.is_token, hash)
            .filter(|it| it.credential == self.credential);
        current.zip(self.verify(token)).ok_or(Refused::Credentials(Mechanism::Scram(hash)))
    }

    fn verify(&self, token: &[u8]) -> Option<String> {
        let (signed, proof) = std::str::from_utf8(token).ok()?.rsplit_once(",p=")?;
        let mut fields = signed.split(',');
        let binding = fields.next()?.strip_prefix("c=")?;
        let nonce = fields.next()?.strip_prefix("r=")?;
        // Older versions of librdkafka send their own nonce twice.
        let before = nonce.strip_suffix(&self.nonce)?;
        let is_fresh = before.is_empty() || before == self.client_nonce;
        let Credential { hash, stored_key, server_key, .. } = &self.credential;
        let proof =
            BASE64.decode(proof.as_bytes()).ok().filter(|it| it.len() == hash.output_bytes())?;
        let transcript = format!("{},{signed}", self.transcript);
        let client_key = xor(&proof, &hash.sign(stored_key, &transcript));
        (is_fresh && binding == self.binding && self.credential.has_client_key(&client_key))
            .then(|| format!("v={}", BASE64.encode(&hash.sign(server_key, &transcript))))
    }
}

fn account(users: &dyn Users, name: &str, is_token: bool, hash: Hash) -> Option<Account> {
    if is_token {
        return users.delegation(name, hash);
    }
    Some(Account {
        user: name.to_owned(),
        credential: users.credential(name, hash)?,
        token_left: None,
    })
}

struct First<'a> {
    authorization_id: Option<String>,
    user: String,
    is_token: bool,
    nonce: &'a str,
    /// The message without its header.
    bare: &'a str,
}

impl First<'_> {
    fn parse(token: &[u8]) -> Option<First<'_>> {
        let text = std::str::from_utf8(token).ok().filter(|text| text.len() <= FIRST_MAX_BYTES)?;
        let (id, bare) = text.strip_prefix("n,")?.split_once(',')?;
        let authorization_id = match id {
            "" => None,
            id => Some(unescape(id.strip_prefix("a=")?)?),
        };
        let mut fields = bare.split(',');
        let user = unescape(fields.next()?.strip_prefix("n=")?)?;
        let is_usual = |nonce: &&str| (1..=NONCE_MAX_BYTES).contains(&nonce.len());
        let nonce = fields.next()?.strip_prefix("r=").filter(is_usual)?;
        let is_token = fields.any(|extension| extension == "tokenauth=true");
        Some(First { authorization_id, user, is_token, nonce, bare })
    }
}

/// A client that waits for the salt.
pub struct ScramClient {
    hash: Hash,
    nonce: String,
    bare: String,
}

impl ScramClient {
    /// Returns the first message.
    pub fn begin(hash: Hash, user: &str, nonce: &str) -> (ScramClient, String) {
        let bare = format!("n={},r={nonce}", escape(user));
        let first = format!("n,,{bare}");
        (ScramClient { hash, nonce: nonce.to_owned(), bare }, first)
    }

    /// Returns the proof, and the response that the broker must give to it. None if the broker's
    /// message is malformed. `salted` gets the salt and the number of iterations, and returns the
    /// salted password: a client may keep that between logins (RFC 5802, section 5.1).
    pub fn prove(
        &self,
        token: &[u8],
        salted: impl FnOnce(&[u8], u32) -> Vec<u8>,
    ) -> Option<(String, String)> {
        let (hash, text) = (self.hash, std::str::from_utf8(token).ok()?);
        let mut fields = text.split(',');
        let mut field = |name| fields.next()?.strip_prefix(name);
        let nonce = field("r=").filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = BASE64.decode(field("s=")?.as_bytes()).ok()?;
        let iterations = field("i=")?.parse().ok().filter(|count| ITERATIONS.contains(count))?;
        let salted = salted(&salt, iterations);
        let keys = Credential::of_salted(hash, &salted, &salt, iterations);
        let signed = format!("c=biws,r={nonce}");
        let transcript = format!("{},{text},{signed}", self.bare);
        let proof =
            xor(&hash.sign(&salted, "Client Key"), &hash.sign(&keys.stored_key, &transcript));
        let expected = BASE64.encode(&hash.sign(&keys.server_key, &transcript));
        Some((format!("{signed},p={}", BASE64.encode(&proof)), format!("v={expected}")))
    }
}

fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(text: &str) -> Option<String> {
    let name = text.replace("=2C", ",").replace("=3D", "=");
    (!name.is_empty() && escape(&name) == text).then_some(name)
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}
