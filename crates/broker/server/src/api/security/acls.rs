//! DescribeAcls, CreateAcls and DeleteAcls (KIP-140).
//! Each node describes its own metadata, and the controller decides changes.
//!
//! Without an authorizer, the error is SECURITY_DISABLED. Clients such as MirrorMaker then continue without ACLs.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::create_acls_response::AclCreationResult;
use protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};

use crate::Broker;
use crate::api::forwarding::Forwardable;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::node::{ChangeError, long_work};

impl Handle for DescribeAclsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if broker.security.authorizer.is_none() {
            let error_message = Some("No Authorizer is configured on the broker".to_owned());
            let error_code = ErrorCode::SecurityDisabled.code();
            return call.done(&DescribeAclsResponse { error_code, error_message, ..Default::default() });
        }
        long_work::run_blocking(|| call.done(&controller::describe_acls(&broker.node.quorum.image().image, &self)))
    }
}

fn disabled<R: Forwardable>(request: &R, call: &Call) -> R::Response {
    request.refused(call.version, ErrorCode::SecurityDisabled, Some("No Authorizer is configured.".to_owned()))
}

impl Forwardable for CreateAclsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<CreateAclsResponse, ChangeError> {
        if broker.security.authorizer.is_none() {
            return Ok(disabled(self, call));
        }
        broker.node.change(|context, _| controller::create_acls(context, self)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> CreateAclsResponse {
        let refused = AclCreationResult { error_code: error.code(), error_message };
        CreateAclsResponse { results: vec![refused; self.creations.len()], ..Default::default() }
    }
}

impl Forwardable for DeleteAclsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<DeleteAclsResponse, ChangeError> {
        if broker.security.authorizer.is_none() {
            return Ok(disabled(self, call));
        }
        broker.node.change(|context, _| controller::delete_acls(context.image, self)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> DeleteAclsResponse {
        let refused = DeleteAclsFilterResult { error_code: error.code(), error_message, ..Default::default() };
        DeleteAclsResponse { filter_results: vec![refused; self.filters.len()], ..Default::default() }
    }
}
