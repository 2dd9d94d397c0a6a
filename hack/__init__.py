"""Tools that generate or check files of the chart, the kubectl plugin and the image. None is installed.

``make schema`` runs the generators, and ``make check`` verifies that their output is current.
"""
