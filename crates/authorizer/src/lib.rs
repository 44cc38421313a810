//! ACLs: their index, the permission checks of each API, and the decision (pure).
