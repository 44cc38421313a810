//! SASL logins, for servers and clients: PLAIN, SCRAM, OAUTHBEARER and JAAS lines (pure).
