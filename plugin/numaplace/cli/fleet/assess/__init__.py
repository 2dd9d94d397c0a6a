"""``numaplace assess``, and the advice that it prints."""
