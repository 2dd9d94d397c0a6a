"""The *fit labels* of a Node say which requests it can still align. A pod's node affinity matches them."""
