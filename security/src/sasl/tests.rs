//! The mechanisms against the example of RFC 7677, and against tokens that must be refused.

use super::*;

const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const HASH: Hash = Hash::Sha256;

/// One user, whose password is `pencil`.
struct Only(&'static str);

impl Users for Only {
    fn credential(&self, user: &str, hash: Hash) -> Option<Credential> {
        let salt = data_encoding::BASE64.decode(b"W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = hash.salted_password(&Secret::new("pencil"), &salt, 4096);
        (user == self.0).then(|| Credential::of_salted(hash, &salted, &salt, 4096))
    }

    fn newest_credential(&self, user: &str) -> Option<Credential> {
        self.credential(user, Hash::Sha512)
    }

    fn delegation(&self, _: &str, _: Hash) -> Option<Account> {
        None
    }

    fn decoy_key(&self) -> [u8; 16] {
        [7; 16]
    }
}

fn begin(first: &str, users: &Only) -> Result<(ScramServer, String), Refused> {
    ScramServer::begin(HASH, first.as_bytes(), users, SERVER_NONCE)
}

fn prove(user: &str, password: &str, users: &Only) -> (ScramServer, String) {
    let (client, first) = ScramClient::begin(HASH, user, CLIENT_NONCE);
    let (server, salt) = begin(&first, users).unwrap();
    let salted = |salt: &[u8], count| HASH.salted_password(&Secret::new(password), salt, count);
    (server, client.prove(salt.as_bytes(), salted).unwrap().0)
}

#[test]
fn scram_follows_the_rfc_and_a_proof_is_valid_for_one_exchange() {
    let users = Only("user");
    let (server, proof) = prove("user", "pencil", &users);
    assert!(proof.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{proof}");
    let (_, response) = server.finish(proof.as_bytes(), &users).unwrap();
    assert_eq!(response, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert!(server.finish(proof.as_bytes(), &Only("other")).is_err(), "the user was deleted");
    for (header, nonce) in [("n,,", "another"), ("n,a=user,", SERVER_NONCE)] {
        let first = format!("{header}n=user,r={CLIENT_NONCE}");
        let (other, _) = ScramServer::begin(HASH, first.as_bytes(), &users, nonce).unwrap();
        assert!(other.finish(proof.as_bytes(), &users).is_err(), "{header} {nonce}");
    }
}

#[test]
fn an_unknown_user_fails_like_a_wrong_password() {
    let users = Only("a=2C,c");
    let outcome = |user, password| {
        let (server, proof) = prove(user, password, &users);
        server.finish(proof.as_bytes(), &users)
    };
    assert!(outcome("a=2C,c", "pencil").is_ok());
    assert_eq!(outcome("a=2C,c", "pen").unwrap_err(), outcome("eve", "pencil").unwrap_err());
    let salt = |user| begin(&format!("n,,n={user},r=1"), &users).unwrap().1;
    assert_eq!(salt("eve"), salt("eve"));
    assert_ne!(salt("eve"), salt("bob"));
}

#[test]
fn malformed_first_messages_are_refused() {
    for first in
        ["", "y,,n=a,r=1", "p=tls-unique,,n=a,r=1", "n,,n=a=b,r=1", "n,,n=a,r=", "n,a=b,n=a,r=1"]
    {
        assert!(begin(first, &Only("a")).is_err(), "{first}");
    }
}

#[test]
fn plain_checks_the_password_and_the_authorization_id() {
    let login = |token: &str| PlainLogin::parse(token.as_bytes(), &Only("al"))?.verify();
    assert_eq!(login("\0al\0pencil").unwrap(), "al");
    assert_eq!(login("al\0al\0pencil").unwrap(), "al");
    for (token, refused) in [
        ("\0al\0pen", Refused::Password),
        ("\0eve\0pencil", Refused::Password),
        ("bob\0al\0pencil", Refused::AuthorizationId),
        ("al\0pencil", Refused::PlainParts(2)),
        ("\0\0pencil", Refused::Missing("username")),
        ("\0al\0", Refused::Missing("password")),
    ] {
        assert_eq!(login(token), Err(refused));
    }
}
