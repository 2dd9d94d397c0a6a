"""Makes the chart's Grafana dashboard: ``python -m hack.dashboard``."""
