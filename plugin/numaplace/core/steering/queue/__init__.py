"""The queue of turns as a state machine: ``value`` is its state, and ``advance`` applies ``messages``."""
