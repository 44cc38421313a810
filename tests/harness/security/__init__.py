"""Certificates, logins and permissions, and the brokers and clusters that require them."""
