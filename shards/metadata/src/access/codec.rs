//! The encoding of a [`Change`] in commands and snapshots, with the fields of `command.rs`.
//!
//! ```text
//! 1 AddAcl, 2 RemoveAcl  resource u8, prefix u8, name str, principal str, host str, operation u8, allows u8
//! 3 SetCredential        user str, credential
//! 4 RemoveCredential     user str, hash u8
//! 5 AddFirstUser         user str, list<credential>
//! 6 SetDecoyKey          key [16]
//! 7 SetQuota             user name, client id name, ip name, rate u8, option<f64>
//! 8 AddToken             id str, owner str, requester str, list<renewer str>, issued, expires and max i64,
//!                        fingerprint str, list<credential>
//! 9 ExpireToken          id str, option<i64>
//! credential: hash u8, iterations u32, salt, stored key and server key as list<u8>
//! name: option<option<str>>, which is absent, the default, or exact
//! ```

use security::sasl::{Credential, Hash};
use wal::{FieldError, Fields};

use super::{
    Acl, Change, Grant, Host, Limit, Operation, QuotaEntity, QuotaName, Rate, Resource, Token,
};
use crate::codec::{DecodeError, Writer};

pub(crate) fn write_change(w: &mut Writer, change: &Change) {
    match change {
        Change::AddAcl(acl) => write_acl(w, 1, acl),
        Change::RemoveAcl(acl) => write_acl(w, 2, acl),
        Change::SetCredential(user, credential) => {
            w.u8(3);
            w.str(user);
            write_credential(w, credential);
        }
        Change::RemoveCredential(user, hash) => {
            w.u8(4);
            w.str(user);
            w.u8(*hash as u8);
        }
        Change::AddFirstUser(user, credentials) => {
            w.u8(5);
            w.str(user);
            w.list(credentials, write_credential);
        }
        Change::AddToken(id, token) => {
            w.u8(8);
            w.str(id);
            write_token(w, token);
        }
        Change::ExpireToken(id, at_ms) => {
            w.u8(9);
            w.str(id);
            w.option(*at_ms, Writer::i64);
        }
        Change::SetDecoyKey(key) => {
            w.u8(6);
            w.raw(key);
        }
        Change::SetQuota(entity, rate, limit) => {
            w.u8(7);
            write_name(w, &entity.user);
            write_name(w, &entity.client_id);
            write_name(w, &entity.ip);
            w.u8(*rate as u8);
            w.option(limit.map(|limit| limit.per_second().to_bits()), Writer::u64);
        }
    }
}

pub(crate) fn read_change(r: &mut Fields<'_>) -> Result<Change, DecodeError> {
    Ok(match r.u8()? {
        1 => Change::AddAcl(read_acl(r)?),
        2 => Change::RemoveAcl(read_acl(r)?),
        3 => Change::SetCredential(r.string()?, read_credential(r)?),
        4 => Change::RemoveCredential(r.string()?, read_code(r, "hash", Hash::from_code)?),
        5 => Change::AddFirstUser(r.string()?, r.list(read_credential)?),
        6 => Change::SetDecoyKey(r.array()?),
        7 => {
            let entity =
                QuotaEntity { user: read_name(r)?, client_id: read_name(r)?, ip: read_name(r)? };
            let rate = |code| Rate::ALL.into_iter().find(|it| *it as i8 == code);
            Change::SetQuota(entity, read_code(r, "quota", rate)?, r.option(read_limit)?)
        }
        8 => Change::AddToken(r.string()?, read_token(r)?.into()),
        9 => Change::ExpireToken(r.string()?, r.option(Fields::i64)?),
        found => return Err(DecodeError::Kind { what: "change of access", found }),
    })
}

fn write_acl(w: &mut Writer, kind: u8, acl: &Acl) {
    w.u8(kind);
    w.u8(acl.resource as u8);
    w.bool(acl.is_prefix);
    w.str(&acl.name);
    w.str(&acl.grant.principal);
    w.str(acl.grant.host.text());
    w.u8(acl.grant.operation as u8);
    w.bool(acl.grant.allows);
}

fn read_acl(r: &mut Fields<'_>) -> Result<Acl, DecodeError> {
    let no_host = DecodeError::Contradiction("the host of an ACL is not an address");
    Ok(Acl {
        resource: read_code(r, "resource", Resource::from_code)?,
        is_prefix: r.bool()?,
        name: r.string()?,
        grant: Grant {
            principal: r.string()?,
            host: Host::parse(r.str()?).ok_or(no_host)?,
            operation: read_code(r, "operation", Operation::from_code)?,
            allows: r.bool()?,
        },
    })
}

fn write_credential(w: &mut Writer, credential: &Credential) {
    w.u8(credential.hash as u8);
    w.u32(credential.iterations);
    for bytes in [&credential.salt, &credential.stored_key, &credential.server_key] {
        w.list(bytes.iter().copied(), Writer::u8);
    }
}

fn read_credential(r: &mut Fields<'_>) -> Result<Credential, DecodeError> {
    Ok(Credential {
        hash: read_code(r, "hash", Hash::from_code)?,
        iterations: r.u32()?,
        salt: r.list(Fields::u8)?,
        stored_key: r.list(Fields::u8)?,
        server_key: r.list(Fields::u8)?,
    })
}

fn write_token(w: &mut Writer, token: &Token) {
    w.str(&token.owner);
    w.str(&token.requester);
    w.list(&token.renewers, |w, name| w.str(name));
    w.i64(token.issued_ms);
    w.i64(token.expires_ms);
    w.i64(token.max_ms);
    w.str(&token.fingerprint);
    w.list(&token.credentials, write_credential);
}

fn read_token(r: &mut Fields<'_>) -> Result<Token, DecodeError> {
    Ok(Token {
        owner: r.string()?,
        requester: r.string()?,
        renewers: r.list(Fields::string)?,
        issued_ms: r.i64()?,
        expires_ms: r.i64()?,
        max_ms: r.i64()?,
        fingerprint: r.string()?,
        credentials: r.list(read_credential)?,
    })
}

fn write_name(w: &mut Writer, name: &QuotaName) {
    w.bool(*name != QuotaName::Absent);
    match name {
        QuotaName::Absent => {}
        QuotaName::Default => w.bool(false),
        QuotaName::Exact(name) => w.option(Some(name.as_str()), Writer::str),
    }
}

fn read_name(r: &mut Fields<'_>) -> Result<QuotaName, FieldError> {
    Ok(match r.bool()? {
        true => r.option(Fields::string)?.map_or(QuotaName::Default, QuotaName::Exact),
        false => QuotaName::Absent,
    })
}

fn read_limit(r: &mut Fields<'_>) -> Result<Limit, DecodeError> {
    Limit::new(f64::from_bits(r.u64()?))
        .ok_or(DecodeError::Contradiction("a quota is not positive"))
}

fn read_code<T>(
    r: &mut Fields<'_>,
    what: &'static str,
    meaning: fn(i8) -> Option<T>,
) -> Result<T, DecodeError> {
    let found = r.u8()?;
    meaning(found as i8).ok_or(DecodeError::Kind { what, found })
}
