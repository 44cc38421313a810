//! AlterUserScramCredentials and DescribeUserScramCredentials (KIP-554).
//! The response to a change is sent when this broker has applied it.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::Decision;
use protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
};
use protocol::{ApiError, ErrorCode};

use crate::Broker;
use crate::api::forwarding::Forwardable;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::node::ChangeError;

impl Forwardable for AlterUserScramCredentialsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<AlterUserScramCredentialsResponse, ChangeError> {
        let rejection =
            |refusal: ApiError| Decision::unchanged(self.refused(call.version, refusal.code, refusal.message));
        broker
            .node
            .change(|context, _| controller::alter_scram_credentials(context.image, self).unwrap_or_else(rejection))
            .await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> AlterUserScramCredentialsResponse {
        let deleted = self.deletions.iter().map(|deletion| &deletion.name);
        let users: BTreeSet<&String> = deleted.chain(self.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
        let refused = |user: &String| AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: error.code(),
            error_message: error_message.clone(),
        };
        AlterUserScramCredentialsResponse { results: users.into_iter().map(refused).collect(), ..Default::default() }
    }
}

impl Handle for DescribeUserScramCredentialsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        call.done(&controller::describe_scram_credentials(&broker.node.published().image, &self))
    }
}
