"""The site of the documentation: it builds, and its links work. At night, Chromium also searches it and draws its diagrams."""
