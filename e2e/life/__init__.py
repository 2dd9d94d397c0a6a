"""A node's generated life beside a twin, for test_node_life.py and vendors/test_vendor_life.py."""
