//! Access control lists (KIP-140, KIP-290).

use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::describe_acls_response::DescribeAclsResource;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use crate::cluster::Cluster;
use crate::error::{ClientError, check};

impl Cluster {
    /// Returns the ACLs that match a filter, grouped by resource pattern.
    ///
    /// # Errors
    /// SECURITY_DISABLED if the cluster has no authorizer. A filter without matches is no error.
    pub async fn describe_acls(
        &mut self,
        filter: &DescribeAclsRequest,
    ) -> Result<Vec<DescribeAclsResource>, ClientError> {
        let response = self.call_controller(filter).await?;
        check(response.error_code, response.error_message.as_deref())?;
        Ok(response.resources)
    }

    /// Creates ACLs.
    ///
    /// # Errors
    /// The error of the first ACL that fails. The other ACLs may exist then, and creating them again is harmless.
    pub async fn create_acls(&mut self, creations: Vec<AclCreation>) -> Result<(), ClientError> {
        let response = self.call_controller(&CreateAclsRequest { creations }).await?;
        for result in &response.results {
            check(result.error_code, result.error_message.as_deref())?;
        }
        Ok(())
    }

    /// Deletes the ACLs that match any of the filters, and returns their number.
    ///
    /// # Errors
    /// The error of the first filter or ACL that fails. Other ACLs may be deleted then.
    pub async fn delete_acls(&mut self, filters: Vec<DeleteAclsFilter>) -> Result<usize, ClientError> {
        let results = self.call_controller(&DeleteAclsRequest { filters }).await?.filter_results;
        for result in results.iter() {
            check(result.error_code, result.error_message.as_deref())?;
        }
        let mut deleted = 0;
        for acl in results.iter().flat_map(|result| &result.matching_acls) {
            check(acl.error_code, acl.error_message.as_deref())?;
            deleted += 1;
        }
        Ok(deleted)
    }
}
