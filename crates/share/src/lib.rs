//! Share delivery (KIP-932): the rules by which a partition's leader locks records for the members of a share group. Pure.
