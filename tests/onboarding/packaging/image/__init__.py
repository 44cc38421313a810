"""Builds the images, and runs them with a Docker daemon of their own."""
