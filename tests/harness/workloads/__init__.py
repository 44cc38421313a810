"""Clients that keep a broker under load, and print what they have written and read."""
