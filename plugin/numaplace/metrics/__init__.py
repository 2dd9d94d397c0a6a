"""Prometheus metrics. No other package imports prometheus_client."""
