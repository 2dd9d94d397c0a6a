"""Reads and validates the kubelet's configuration, and builds a model that predicts its decisions."""
