"""Tests the systemd unit, the release archive and the container image. Each must run a broker without root privileges.

The tests of the image need root, namespaces, cgroups and a loop device. For the others: tests/run packaging --only=packages
"""
