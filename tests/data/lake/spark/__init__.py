"""Spark reads the tables through the catalog."""
