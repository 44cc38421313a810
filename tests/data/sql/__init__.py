"""`yeoul sql` with the real DuckDB. With NIGHTLY=1, it reads all flights, and repeats the checks on Apache Kafka."""
