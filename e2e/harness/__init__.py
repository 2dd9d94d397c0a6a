"""The building blocks of the end-to-end tests: a node, pods, a daemon, and ways to observe them."""
