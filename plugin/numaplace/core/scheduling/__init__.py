"""Node labels that say what fits one NUMA node, and the node affinity that matches them."""
