"""Scenarios on clusters of real processes. The tests of a layout share a cluster, whose replicas must be equal at the end.

tests/run cluster --only=witness    the layouts whose name begins with this word
tests/run cluster --only=unclean    the tests that have another word in their id
"""
