"""Clients of the console and its JSON API: one without JavaScript, and Chromium."""
