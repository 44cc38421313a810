//! AlterUserScramCredentials and DescribeUserScramCredentials (KIP-554), with the rules of Apache Kafka.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use protocol::messages::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, MetadataRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use protocol::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramMechanism};
use protocol::{ApiError, ErrorCode, Principal};

use crate::delegation_tokens::remove_tokens_of;
use crate::{Decision, RECORDS_MAX, too_many_records};

type Change = Result<MetadataRecord, ApiError>;

/// Decides a request that sets or deletes credentials.
/// Each user has a single result, and may occur only once in the request.
/// Unlike in Kafka, the deletion of a user's last credential also removes its delegation tokens.
///
/// # Errors
/// POLICY_VIOLATION if the request has too many changes for a batch. No user changes then.
pub fn alter_scram_credentials(
    image: &Image,
    request: &AlterUserScramCredentialsRequest,
) -> Result<Decision<AlterUserScramCredentialsResponse>, ApiError> {
    if request.deletions.len() + request.upsertions.len() > RECORDS_MAX {
        return Err(too_many_records());
    }

    let deletions = request.deletions.iter().map(|deletion| (&*deletion.name, delete(image, deletion)));
    let upsertions = request.upsertions.iter().map(|upsertion| (&*upsertion.name, upsert(image, upsertion)));
    let mut changes: BTreeMap<&str, Change> = BTreeMap::new();
    for (user, change) in deletions.chain(upsertions) {
        changes.entry(user).and_modify(reject_duplicate).or_insert(change);
    }

    let results = changes.iter().map(|(user, change)| altered(user, change.as_ref().err())).collect();
    let mut records: Vec<_> = changes.into_values().flatten().collect();
    records.extend(remove_tokens_of(image, &deleted_users(image, &records)));
    Ok(Decision { records, reply: AlterUserScramCredentialsResponse { results, ..Default::default() } })
}

/// Returns the principals that lose their last credential. Each user has at most one of the records.
fn deleted_users(image: &Image, records: &[MetadataRecord]) -> BTreeSet<String> {
    let mut principals = BTreeSet::new();
    for record in records {
        let MetadataRecord::RemoveUserScramCredential(removal) = record else { continue };
        let has_credential =
            |mechanism: &&ScramMechanism| image.security.scram(mechanism.code(), &removal.name).is_some();
        if ScramMechanism::ALL.iter().filter(has_credential).count() == 1 {
            principals.insert(Principal::user(&removal.name).to_string());
        }
    }
    principals
}

/// The first error of a user takes precedence.
fn reject_duplicate(earlier: &mut Change) {
    if earlier.is_ok() {
        let message = "A user credential cannot be altered twice in the same request";
        *earlier = Err(ApiError::new(ErrorCode::DuplicateResource, message));
    }
}

fn delete(image: &Image, deletion: &ScramCredentialDeletion) -> Change {
    let ScramCredentialDeletion { name, mechanism } = deletion;
    check(image, name, *mechanism)?;
    if image.security.scram(*mechanism, name).is_none() {
        let message = "Attempt to delete a user credential that does not exist";
        return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
    }
    Ok(RemoveUserScramCredentialRecord { name: name.clone(), mechanism: *mechanism }.into())
}

fn upsert(image: &Image, upsertion: &ScramCredentialUpsertion) -> Change {
    let mechanism = check(image, &upsertion.name, upsertion.mechanism)?;
    let unacceptable = |message| Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
    match upsertion.iterations {
        ..ITERATIONS_MIN => unacceptable("Too few iterations"),
        iterations if iterations > ITERATIONS_MAX => unacceptable("Too many iterations"),
        // Everybody can compute the proof for an empty key.
        _ if upsertion.salted_password.is_empty() => unacceptable("Salted password must not be empty"),
        iterations => Ok(MetadataRecord::from(UserScramCredentialRecord {
            name: upsertion.name.clone(),
            mechanism: upsertion.mechanism,
            // A slice would keep the whole request in memory, including the salted password.
            salt: upsertion.salt.to_vec().into(),
            stored_key: mechanism.stored_key(&upsertion.salted_password).into(),
            server_key: mechanism.server_key(&upsertion.salted_password).into(),
            iterations,
        })),
    }
}

fn check(image: &Image, user: &str, mechanism: i8) -> Result<ScramMechanism, ApiError> {
    if !image.features.metadata_version().has_scram() {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            "The current metadata.version does not support SCRAM",
        ));
    }
    if user.is_empty() {
        return Err(ApiError::new(ErrorCode::UnacceptableCredential, "Username must not be empty"));
    }
    let unknown = || ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(mechanism).ok_or_else(unknown)
}

fn altered(user: &str, refusal: Option<&ApiError>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult {
        user: user.to_owned(),
        error_code: refusal.map_or(0, |refusal| refusal.code.code()),
        error_message: refusal.and_then(|refusal| refusal.message.clone()),
    }
}

/// Returns the mechanisms and iterations of the requested users, or of all users if the request names none.
/// The results are ordered by user.
pub fn describe_scram_credentials(
    image: &Image,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let mut is_repeated: BTreeMap<&str, bool> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        is_repeated.entry(&user.name).and_modify(|is_repeated| *is_repeated = true).or_insert(false);
    }
    if is_repeated.is_empty() {
        is_repeated.extend(image.security.scram_credentials().map(|credential| (&*credential.name, false)));
    }
    let results = is_repeated.into_iter().map(|(user, is_repeated)| described(image, user, is_repeated)).collect();
    DescribeUserScramCredentialsResponse { error_message: Some(String::new()), results, ..Default::default() }
}

fn described(image: &Image, user: &str, is_repeated: bool) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult { user: user.to_owned(), ..Default::default() };
    let credentials = ScramMechanism::ALL.iter().filter_map(|mechanism| image.security.scram(mechanism.code(), user));
    let credential_infos: Vec<_> =
        credentials.map(|known| CredentialInfo { mechanism: known.mechanism, iterations: known.iterations }).collect();

    let (error, message) = if is_repeated {
        (ErrorCode::DuplicateResource, "Cannot describe SCRAM credentials for the same user twice in a single request")
    } else if credential_infos.is_empty() {
        (ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist")
    } else {
        return DescribeUserScramCredentialsResult { error_message: Some(String::new()), credential_infos, ..result };
    };
    let error_message = Some(format!("{message}: {user}"));
    DescribeUserScramCredentialsResult { error_code: error.code(), error_message, ..result }
}
