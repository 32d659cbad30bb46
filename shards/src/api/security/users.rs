//! DescribeUserScramCredentials and AlterUserScramCredentials (keys 50 and 51), version 0. KIP-554.
//!
//! The salted password of a request is never stored. Departure: an empty salt, and a salted password
//! of the wrong length, get UNACCEPTABLE_CREDENTIAL. Deleting the last credential of a user deletes its
//! delegation tokens too.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use metadata::access::Change;
use metadata::Image;
use net::{ConnectionContext, ErrorCode, StrBytes};
use security::sasl::{Credential, Hash, ITERATIONS};

use super::{carry_out, code_and_message, newest_image, Planned};
use crate::api::errors::Refusal;
use crate::api::names::text;
use crate::api::Admin;

/// The salt is sent to everybody who claims the name.
const SALT_MAX_BYTES: usize = 1024;

/// A mechanism, and its new credential unless it is deleted.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion>);

/// Null and an empty list ask for all users.
pub(crate) fn describe(
    image: &Image,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let users = &image.access().users;
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *times.entry(&user.name).or_default() += 1;
    }
    if times.is_empty() {
        times.extend(users.keys().map(|name| (name.as_str(), 1)));
    }
    let twice = "Cannot describe SCRAM credentials for the same user twice in a single request";
    let missing = "Attempt to describe a user credential that does not exist";
    let results = times.into_iter().map(|(name, count)| {
        let found = match users.get(name) {
            _ if count > 1 => {
                Err(Refusal::new(ErrorCode::DuplicateResource, format!("{twice}: {name}")))
            }
            None => Err(Refusal::new(ErrorCode::ResourceNotFound, format!("{missing}: {name}"))),
            Some(credentials) => Ok(Vec::from_iter(credentials)),
        };
        let (code, message) = code_and_message(&found);
        let mut credentials = found.unwrap_or_default();
        credentials.sort_by_key(|it| it.hash);
        let infos = credentials.into_iter().map(|it| {
            CredentialInfo::default()
                .with_mechanism(it.hash as i8)
                .with_iterations(it.iterations as i32)
        });
        DescribeUserScramCredentialsResult::default()
            .with_user(text(name))
            .with_error_code(code)
            .with_error_message(message)
            .with_credential_infos(infos.collect())
    });
    DescribeUserScramCredentialsResponse::default()
        .with_error_message(None)
        .with_results(results.collect())
}

/// Adds what our commands check before a change. Kafka's tools ignore these tagged fields.
pub(super) fn with_guards<A: Admin>(
    admin: &A,
    mut response: DescribeUserScramCredentialsResponse,
) -> DescribeUserScramCredentialsResponse {
    let min = admin.profile().password_min_chars;
    response
        .unknown_tagged_fields
        .extend((min > 0).then(|| (net::PASSWORD_MIN_TAG, vec![min].into())));
    for user in
        response.results.iter_mut().filter(|it| it.error_code == 0 && admin.is_super_user(&it.user))
    {
        user.unknown_tagged_fields.insert(net::SUPER_USER_TAG, Default::default());
    }
    response
}

pub(crate) async fn alter<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    request: &AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let (users, image) = (altered(request), newest_image(admin).await);
    let mut items: Vec<_> =
        users.iter().map(|(user, all)| plan(&*image.clone()?, user, all)).collect();
    carry_out(admin, context, &mut items).await;
    let results = users.into_keys().zip(&items).map(|(user, item)| {
        let (code, message) = code_and_message(item);
        AlterUserScramCredentialsResult::default()
            .with_user(user)
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// What a request asks for, by user.
pub(crate) fn altered(
    request: &AlterUserScramCredentialsRequest,
) -> BTreeMap<StrBytes, Vec<Alteration<'_>>> {
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for old in &request.deletions {
        users.entry(old.name.clone()).or_default().push((old.mechanism, None));
    }
    for new in &request.upsertions {
        users.entry(new.name.clone()).or_default().push((new.mechanism, Some(new)));
    }
    users
}

fn plan(image: &Image, user: &str, alterations: &[Alteration<'_>]) -> Planned {
    let unacceptable = |message| Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    if user.is_empty() {
        return unacceptable("Username must not be empty");
    }
    let [(mechanism, new)] = *alterations else {
        let message = "A user credential cannot be altered twice in the same request";
        return Err(Refusal::new(ErrorCode::DuplicateResource, message));
    };
    let unknown = || Refusal::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    let hash = Hash::from_code(mechanism).ok_or_else(unknown)?;
    let Some(new) = new else {
        let message = "Attempt to delete a user credential that does not exist";
        image
            .access()
            .credential(user, hash)
            .ok_or_else(|| Refusal::new(ErrorCode::ResourceNotFound, message))?;
        // With a token, a deleted user could still log in.
        let is_deleted = image.access().users.get(user).is_some_and(|it| it.len() == 1);
        let tokens = image.access().tokens.iter().filter(|(_, it)| is_deleted && it.owner == user);
        let tokens = tokens.map(|(id, _)| Change::ExpireToken(id.clone(), None));
        return Ok(tokens.chain([Change::RemoveCredential(user.to_owned(), hash)]).collect());
    };
    let iterations = u32::try_from(new.iterations).unwrap_or(0);
    if iterations < *ITERATIONS.start() {
        return unacceptable("Too few iterations");
    }
    if iterations > *ITERATIONS.end() {
        return unacceptable("Too many iterations");
    }
    if !(1..=SALT_MAX_BYTES).contains(&new.salt.len())
        || new.salted_password.len() != hash.output_bytes()
    {
        return unacceptable("The salt or the salted password has a wrong length");
    }
    let credential = Credential::of_salted(hash, &new.salted_password, &new.salt, iterations);
    Ok(vec![Change::SetCredential(user.to_owned(), credential)])
}
