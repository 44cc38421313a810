"""Sends the same requests to Apache Kafka 4.4.0 and to Yeoul, and compares the responses.

`--only='Fetch: a session'` selects the cases that have these words in `API: title`.
`--only=fuzz` runs only the random requests, for FUZZ_SECONDS and with the seed FUZZ_SEED.
`--page` updates docs/reference/reports/apis.md.
"""
