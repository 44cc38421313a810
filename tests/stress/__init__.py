"""A broker withstands hostile clients, slow disks and long loads."""
