//! Operations on users, ACLs and quotas.
