"""The binding gate: a webhook that announces a pod to its node's daemon before the pod is bound."""
