package main

import (
	"context"
	"slices"

	"k8s.io/klog/v2"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
)

// TurnStep is what numaplace publishes for one decision of the Topology Manager. Withhold names, by
// resource, the devices without topology. Show names the NUMA nodes that all devices of a resource get, as
// the marker's do. The next step is published within the last of the Allocate calls for Grants.
type TurnStep struct {
	Withhold map[string][]string `json:"withhold"`
	Show     map[string][]int64  `json:"show"`
	Grants   []string            `json:"grants"`
}

// Call is an Allocate call of the device manager.
type Call struct {
	Resource string `json:"resource"`
	Size     int    `json:"size"`
}

// turn publishes the steps' topology while a pod is admitted.
type turn struct {
	node    *node
	steps   []TurnStep
	granted []string            // the calls of the first step so far
	chosen  map[string][]string // the pod's devices, which keep their topology
	calls   []Call
}

func (n *node) beginTurn(ctx context.Context, steps []TurnStep) *turn {
	t := &turn{node: n, steps: steps, chosen: map[string][]string{}}
	for _, p := range n.plugins {
		p.turn = t
	}
	t.publish(ctx)
	return t
}

// end restores the true topology, and returns the Allocate calls that the turn has seen.
func (t *turn) end(ctx context.Context) []Call {
	for _, p := range t.node.plugins {
		p.turn = nil
	}
	t.publish(ctx)
	return t.calls
}

func (t *turn) allocated(ctx context.Context, resource string, ids []string) {
	t.calls = append(t.calls, Call{resource, len(ids)})
	t.chosen[resource] = append(t.chosen[resource], ids...)
	if len(t.steps) == 0 || !slices.Contains(t.steps[0].Grants, resource) {
		return
	}
	if t.granted = append(t.granted, resource); len(t.granted) == len(t.steps[0].Grants) {
		t.steps, t.granted = t.steps[1:], nil
		t.publish(ctx)
	}
}

func (t *turn) publish(ctx context.Context) {
	for name, p := range t.node.plugins {
		t.node.devices.PluginListAndWatchReceiver(klog.FromContext(ctx), name, p.list())
	}
}

// shown returns a device as it is published now. There need not be a turn.
func (t *turn) shown(resource string, device *pluginapi.Device) *pluginapi.Device {
	if t == nil || len(t.steps) == 0 {
		return device
	}
	step := t.steps[0]
	if nodes := step.Show[resource]; len(nodes) > 0 {
		return &pluginapi.Device{ID: device.ID, Health: device.Health, Topology: topologyOf(nodes)}
	}
	if slices.Contains(step.Withhold[resource], device.ID) && !slices.Contains(t.chosen[resource], device.ID) {
		return &pluginapi.Device{ID: device.ID, Health: device.Health}
	}
	return device
}

func topologyOf(nodes []int64) *pluginapi.TopologyInfo {
	if len(nodes) == 0 {
		return nil
	}
	topology := &pluginapi.TopologyInfo{}
	for _, id := range nodes {
		topology.Nodes = append(topology.Nodes, &pluginapi.NUMANode{ID: id})
	}
	return topology
}
