package main

import (
	"context"

	cadvisorapi "github.com/google/cadvisor/lib/model"
	"k8s.io/api/core/v1"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/kubelet/lifecycle"
	"k8s.io/kubernetes/pkg/kubelet/nodestatus"
)

// newFit is the handler that the kubelet asks after the managers: do the requests of all pods fit what the
// node reports as allocatable? Pods here are never critical, so nothing is preempted for them.
func newFit(n *node, config *settings) lifecycle.PodAdmitHandler {
	status := nodestatus.MachineInfo("node", int(config.MaxPods), int(config.PodsPerCore),
		func() (*cadvisorapi.MachineInfo, error) { return n.machine, nil },
		func(klog.Logger, bool) v1.ResourceList { return nil },
		n.devices.GetCapacity,
		func() v1.ResourceList { return config.reservation },
		func(string, string, string) {},
		func() *bool { return nil },
		false)
	current := func(ctx context.Context, _ bool) (*v1.Node, error) {
		found := &v1.Node{}
		return found, status(ctx, found)
	}
	return lifecycle.NewPredicateAdmitHandler(current, noPreemption{}, n.devices.UpdatePluginResources)
}

type noPreemption struct{}

func (noPreemption) HandleAdmissionFailure(
	_ context.Context, _ *v1.Pod, reasons []lifecycle.PredicateFailureReason, _ failureContext,
) ([]lifecycle.PredicateFailureReason, error) {
	return reasons, nil
}
