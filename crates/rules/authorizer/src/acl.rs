//! An ACL and the codes of its fields, as requests and metadata records contain them (KIP-140, KIP-290).

use std::fmt;

use protocol::messages::AccessControlEntryRecord;
use protocol::{UserGroups, Uuid};

/// The name of the only resource of the type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// As a literal resource name or as a host, it matches all names or hosts.
pub const WILDCARD: &str = "*";
/// Matches all principals.
pub const WILDCARD_PRINCIPAL: &str = "User:*";

/// Defines an enum with Kafka's codes and names. Code 0 is `Unknown`, and code 1 is `Any`.
macro_rules! codes {
    ($(#[$doc:meta])* $type:ident { $($variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $type {
            /// A code that this version does not know.
            Unknown = 0,
            /// Only in filters: matches all values.
            Any = 1,
            $(#[doc = concat!("`", $name, "`.")] $variant = $code,)*
        }

        impl $type {
            /// All values except `Unknown` and `Any`.
            pub const VALUES: &[$type] = &[$($type::$variant),*];

            /// Returns the code in requests and records.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// Returns the name that Kafka prints, such as `DESCRIBE_CONFIGS`.
            pub const fn name(self) -> &'static str {
                match self {
                    $type::Unknown => "UNKNOWN",
                    $type::Any => "ANY",
                    $($type::$variant => $name,)*
                }
            }
        }

        impl From<i8> for $type {
            fn from(code: i8) -> $type {
                match code {
                    1 => $type::Any,
                    $($code => $type::$variant,)*
                    _ => $type::Unknown,
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(self.name())
            }
        }
    };
}

codes! {
    /// The type of a resource.
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

codes! {
    /// How the name in an ACL selects resources. `Match` occurs only in filters: it selects all ACLs that apply to a
    /// name.
    PatternType {
        Match = 2 "MATCH",
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

codes! {
    /// An operation on a resource. The `Debug` text is the name that command lines use.
    Operation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

codes! {
    /// The effect of an ACL.
    Permission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl ResourceType {
    /// Returns the operations that exist for this type, without [`Operation::All`].
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
            ResourceType::Unknown | ResourceType::Any => &[],
        }
    }

    /// Returns [`ResourceType::operations`] as the bit field of authorized operations (KIP-430).
    pub fn operation_bits(self) -> i32 {
        self.operations().iter().map(|operation| operation.bit()).sum()
    }
}

impl Operation {
    pub(crate) const fn bit(self) -> i32 {
        1 << self.code()
    }

    /// Returns the bits of the operations that an ACL with this operation covers.
    /// Only `Allow` implies other operations.
    pub(crate) const fn covered_bits(self, permission: Permission) -> i32 {
        use Operation::*;
        match (self, permission) {
            (All, _) => -1,
            (Read | Write | Delete | Alter, Permission::Allow) => self.bit() | Describe.bit(),
            (AlterConfigs, Permission::Allow) => self.bit() | DescribeConfigs.bit(),
            _ => self.bit(),
        }
    }
}

/// Allows or denies an operation on some resources, for a principal on some hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl<'a> {
    /// The type of the resources.
    pub resource: ResourceType,
    /// A name, a prefix or [`WILDCARD`].
    pub name: &'a str,
    /// Whether `name` is a prefix.
    pub pattern: PatternType,
    /// `TYPE:NAME`, or [`WILDCARD_PRINCIPAL`].
    pub principal: &'a str,
    /// An IP address, a CIDR range or [`WILDCARD`]. Any other text matches no client.
    pub host: &'a str,
    /// The operation.
    pub operation: Operation,
    /// The effect.
    pub permission: Permission,
}

impl Acl<'_> {
    /// Whether it denies something to a group of users.
    pub fn is_group_denial(&self) -> bool {
        self.permission == Permission::Deny && self.principal.starts_with(UserGroups::PREFIX)
    }

    /// Returns the metadata record that creates this ACL.
    pub fn to_record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource.code(),
            resource_name: self.name.to_owned(),
            pattern_type: self.pattern.code(),
            principal: self.principal.to_owned(),
            host: self.host.to_owned(),
            operation: self.operation.code(),
            permission_type: self.permission.code(),
        }
    }
}

impl<'a> From<&'a AccessControlEntryRecord> for Acl<'a> {
    fn from(record: &'a AccessControlEntryRecord) -> Acl<'a> {
        Acl {
            resource: record.resource_type.into(),
            name: &record.resource_name,
            pattern: record.pattern_type.into(),
            principal: &record.principal,
            host: &record.host,
            operation: record.operation.into(),
            permission: record.permission_type.into(),
        }
    }
}
