"""`yeoul lake` turns topics into Iceberg tables that DuckDB, PyIceberg and Spark read.

    tests/run lake [--only=crashes,tables,completeness,values,widening,erasure,partitions,external,logins,access]

NIGHTLY=1 adds the areas engines, failover, sharing, handover, page, spark, bucket, azure and standalone,
and sends all flights with 20 kills.
"""
