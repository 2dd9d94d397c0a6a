"""Publishes the fit labels on the Node."""
