"""``numaplace doctor``: examines a node once, and reports its problems.

``collect`` reads files, sockets and endpoints into ``facts.Facts``. Each check is a pure function of these
facts.
"""
