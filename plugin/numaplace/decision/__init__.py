"""One GetPreferredAllocation, decided the same way by the daemon and the simulator."""
