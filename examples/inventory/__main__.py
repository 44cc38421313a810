"""The script `run` starts this folder as a program, so that the runner can import the files beside it."""

from runner.main import main

main()
