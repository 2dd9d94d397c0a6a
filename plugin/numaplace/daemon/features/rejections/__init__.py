"""Reports why the kubelet has rejected a pod, in an Event and on ``/rejections``."""
