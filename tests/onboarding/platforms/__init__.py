"""The first commands of a user, with a build for another system. tests/cross provides the program.

The tests measure no time, and look at nothing that only Linux has, so they also pass under an emulator.
PORTABLE=1 adds the tests of processes and signals, which an emulator would disturb.
"""
