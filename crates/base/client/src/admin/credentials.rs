//! SCRAM credentials of users (KIP-554).

use bytes::Bytes;
use protocol::messages::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use protocol::{ErrorCode, scram::ScramMechanism};

use crate::cluster::Cluster;
use crate::error::{ClientError, check};

/// A user with SCRAM credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramUser {
    /// The user name.
    pub name: String,
    /// The number of hash iterations for each mechanism, in the order of the response.
    pub iterations: Vec<(ScramMechanism, i32)>,
}

/// A change to a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScramChange {
    /// Deletes the credential.
    Delete(ScramMechanism),
    /// Creates or replaces the credential. The password is never sent.
    Upsert {
        /// The mechanism.
        mechanism: ScramMechanism,
        /// The number of hash iterations.
        iterations: i32,
        /// The salt of the hash.
        salt: Vec<u8>,
        /// The salted and hashed password.
        salted_password: Vec<u8>,
    },
}

impl Cluster {
    /// Returns users and their credentials, in the order of the response: all users, or those of the list that have
    /// credentials.
    ///
    /// # Errors
    /// The first error of a user, such as DUPLICATE_RESOURCE for a name that is in the list twice.
    /// An unknown user is no error.
    pub async fn describe_scram_users(&mut self, names: Option<&[String]>) -> Result<Vec<ScramUser>, ClientError> {
        let user = |name: &String| UserName { name: name.clone() };
        let request =
            DescribeUserScramCredentialsRequest { users: names.map(|names| names.iter().map(user).collect()) };
        let response = self.call_any(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;

        let mut users = Vec::new();
        for result in response.results {
            match check(result.error_code, result.error_message.as_deref()) {
                Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => continue,
                checked => checked?,
            }

            let known = |info: &protocol::messages::describe_user_scram_credentials_response::CredentialInfo| {
                Some((ScramMechanism::from_code(info.mechanism)?, info.iterations))
            };
            let iterations = result.credential_infos.iter().filter_map(known).collect();
            users.push(ScramUser { name: result.user, iterations });
        }
        Ok(users)
    }

    /// Changes the credentials of a user.
    ///
    /// # Errors
    /// RESOURCE_NOT_FOUND for the deletion of a missing credential, UNACCEPTABLE_CREDENTIAL for an empty name or a
    /// number of iterations out of range, or DUPLICATE_RESOURCE for more than one change.
    /// No credential of the user changes then.
    pub async fn alter_scram_user(&mut self, user: &str, changes: &[ScramChange]) -> Result<(), ClientError> {
        let mut request = AlterUserScramCredentialsRequest::default();
        for change in changes {
            let name = user.to_owned();
            match change {
                ScramChange::Delete(mechanism) => {
                    request.deletions.push(ScramCredentialDeletion { name, mechanism: mechanism.code() });
                }
                ScramChange::Upsert { mechanism, iterations, salt, salted_password } => {
                    request.upsertions.push(ScramCredentialUpsertion {
                        name,
                        mechanism: mechanism.code(),
                        iterations: *iterations,
                        salt: Bytes::copy_from_slice(salt),
                        salted_password: Bytes::copy_from_slice(salted_password),
                    });
                }
            }
        }

        let results = self.call_controller(&request).await?.results;
        for result in &results {
            check(result.error_code, result.error_message.as_deref())?;
        }
        Ok(())
    }
}
