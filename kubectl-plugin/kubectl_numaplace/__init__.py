"""``kubectl numaplace``: runs numaplace's commands in the daemons' pods, and repairs a cluster without them.

The plugin needs only kubectl and the standard library of Python 3.9, and imports nothing from ``numaplace``.
``make schema`` packs it into the executable ``kubectl-numaplace``. Each layer uses only those below it::

    main                  turns a command line into a command, and errors into exit codes
    pasting               adds the options that select the cluster to each printed command
    commands/             a module for each group of commands
    session               the context of one command, with the daemon of each node
    remote                runs numaplace in a daemon's pod, or in another one if a node is down
    cluster               lists the objects that a command needs, each kind at most once
    kubectl               starts and stops all processes
    kuberc                the options that override a user's defaults for kubectl
    lines/, decisions/    pure functions: the input for the daemons, and what to ask, report or delete
    records/              the few fields that the plugin keeps of each Kubernetes object
"""

__version__ = "0.17.0"
