"""Views, and the watch of a compacted topic. Only Yeoul stores views, so `BROKER=apache-kafka` runs no test.

Each file is an area for `--only`. The tests share one broker, so each test has its own names for topics and files.
"""
