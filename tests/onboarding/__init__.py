"""What a new user installs, types and copies works."""
