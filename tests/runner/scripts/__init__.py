"""The scripts that run the checks, in small repositories of their own."""
