//! TLS: key stores, the settings of listeners and clients, and the names in certificates.
