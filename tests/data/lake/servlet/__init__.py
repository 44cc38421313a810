"""The lake with an external catalog, which is Apache Iceberg's own REST servlet."""
