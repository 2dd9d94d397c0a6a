"""Writes the image's software bill of materials, and checks a built image."""
