"""What a newcomer does first: the README's quickstart, typical mistakes, short commands, addresses, and `yeoul local-cluster`."""
