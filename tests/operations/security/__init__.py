"""TLS, logins, permissions, quotas and the audit trail. Each file is an area of `--only`."""
