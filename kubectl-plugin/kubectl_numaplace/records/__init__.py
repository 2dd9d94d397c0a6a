"""Turns the JSON of Kubernetes objects into small records, so that a listing's pages can be dropped. Pure."""
