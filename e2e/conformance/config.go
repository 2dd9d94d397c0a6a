package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	cadvisorapi "github.com/google/cadvisor/lib/model"
	"k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/featuregate"
	logsapi "k8s.io/component-base/logs/api/v1"
	metricsfeatures "k8s.io/component-base/metrics/features"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/apis/config/scheme"
	"k8s.io/kubernetes/pkg/kubelet/apis/config/validation"
	"k8s.io/kubernetes/pkg/kubelet/eviction"
	evictionapi "k8s.io/kubernetes/pkg/kubelet/eviction/api"
	"k8s.io/kubernetes/pkg/kubelet/stats/pidlimit"
	"k8s.io/utils/cpuset"
)

var configCodecs = newConfigCodecs()

func newConfigCodecs() *serializer.CodecFactory {
	_, codecs, err := scheme.NewSchemeAndCodecs(serializer.EnableStrict)
	if err != nil {
		panic(err)
	}
	return codecs
}

// settings is a kubelet's configuration with what the managers are told of it.
type settings struct {
	*kubeletconfig.KubeletConfiguration
	reservedCPUs cpuset.CPUSet
	reservation  v1.ResourceList // GetNodeAllocatableReservation
}

// loadSettings reads the kubelet section as a kubelet reads its file, defaults and validation
// included. Call it after setFeatureGates.
func loadSettings(section json.RawMessage, machine *cadvisorapi.MachineInfo) (*settings, error) {
	keys := map[string]json.RawMessage{}
	if len(section) > 0 {
		if err := json.Unmarshal(section, &keys); err != nil {
			return nil, err
		}
	}
	stated := false
	for _, key := range []string{"systemReserved", "kubeReserved", "evictionHard"} {
		_, given := keys[key]
		stated = stated || given
	}
	keys["apiVersion"] = json.RawMessage(`"kubelet.config.k8s.io/v1beta1"`)
	keys["kind"] = json.RawMessage(`"KubeletConfiguration"`)
	file, err := json.Marshal(keys)
	if err != nil {
		return nil, err
	}
	object, _, err := configCodecs.UniversalDecoder().Decode(file, nil, nil)
	if err != nil {
		return nil, err
	}
	config, ok := object.(*kubeletconfig.KubeletConfiguration)
	if !ok {
		return nil, fmt.Errorf("the kubelet section is not a KubeletConfiguration")
	}
	config.FailCgroupV1 = false // about the host, which is not the scenario's
	if config.EvictionHard == nil {
		config.EvictionHard = eviction.DefaultEvictionHard // as server.go does
	}
	if err := validation.ValidateKubeletConfiguration(config, utilfeature.DefaultFeatureGate); err != nil {
		return nil, err
	}
	// As NewMainKubelet does; what counts here are the hard thresholds, below.
	if _, err := eviction.ParseThresholdConfig(
		nil, config.EvictionHard, config.EvictionSoft, config.EvictionSoftGracePeriod, config.EvictionMinimumReclaim,
	); err != nil {
		return nil, err
	}
	return settingsOf(config, machine, stated)
}

// settingsOf derives the reservation, as the kubelet's server.go and GetNodeAllocatableReservation do. A
// scenario need not say twice what it reserves: if it does not state a reservation, that is what
// reservedMemory adds up to, as the Static memory manager demands.
func settingsOf(
	config *kubeletconfig.KubeletConfiguration, machine *cadvisorapi.MachineInfo, stated bool,
) (*settings, error) {
	result := &settings{KubeletConfiguration: config, reservation: v1.ResourceList{}}
	var err error
	if result.reservedCPUs, err = cpuset.Parse(config.ReservedSystemCPUs); err != nil {
		return nil, err
	}
	for key, amounts := range map[string]map[string]string{
		"systemReserved": config.SystemReserved, "kubeReserved": config.KubeReserved,
	} {
		for name, text := range amounts {
			switch v1.ResourceName(name) { // parseResourceList in server.go
			case v1.ResourceCPU, v1.ResourceMemory, v1.ResourceEphemeralStorage, pidlimit.PIDs:
			default:
				return nil, fmt.Errorf("%s: cannot reserve %q resource", key, name)
			}
			quantity, err := resource.ParseQuantity(text)
			if err != nil {
				return nil, fmt.Errorf("%s: %s: %w", key, name, err)
			}
			result.reserve(v1.ResourceName(name), quantity)
		}
	}
	if !stated && len(config.ReservedMemory) > 0 {
		for _, one := range config.ReservedMemory {
			for name, quantity := range one.Limits {
				result.reserve(name, quantity)
			}
		}
	} else if err := result.reserveForEviction(machine); err != nil {
		return nil, err
	}
	if number := result.reservedCPUs.Size(); number > 0 {
		result.reservation[v1.ResourceCPU] = resource.MustParse(strconv.Itoa(number))
	}
	return result, nil
}

func (s *settings) reserve(name v1.ResourceName, quantity resource.Quantity) {
	quantity.Add(s.reservation[name])
	s.reservation[name] = quantity
}

// reserveForEviction is hardEvictionReservation (cm/helpers.go) for memory.
func (s *settings) reserveForEviction(machine *cadvisorapi.MachineInfo) error {
	thresholds, err := eviction.ParseThresholdConfig(nil, s.EvictionHard, nil, nil, nil)
	if err != nil {
		return err
	}
	capacity := resource.NewQuantity(int64(machine.MemoryCapacity), resource.BinarySI)
	for _, one := range thresholds {
		if one.Signal == evictionapi.SignalMemoryAvailable {
			s.reserve(v1.ResourceMemory, *evictionapi.GetThresholdQuantity(one.Value, capacity))
		}
	}
	return nil
}

// pristineGates are the process's gates as the kubelet registers them, before any was set.
var pristineGates = withServerGates(utilfeature.DefaultMutableFeatureGate.DeepCopyAndReset())

// withServerGates adds the gates that the kubelet's command and its server register.
func withServerGates(gates featuregate.MutableVersionedFeatureGate) featuregate.MutableVersionedFeatureGate {
	if err := errors.Join(logsapi.AddFeatureGates(gates), metricsfeatures.AddFeatureGates(gates)); err != nil {
		panic(err)
	}
	return gates
}

// setFeatureGates gives the managers gates with their defaults and the scenario's settings. They are
// exchanged as a whole, since gates that were set cannot all be reset.
func setFeatureGates(section json.RawMessage) error {
	var wanted struct {
		FeatureGates map[string]bool `json:"featureGates"`
	}
	if len(section) > 0 {
		if err := json.Unmarshal(section, &wanted); err != nil {
			return err
		}
	}
	gates := pristineGates.DeepCopyAndReset()
	utilfeature.DefaultMutableFeatureGate, utilfeature.DefaultFeatureGate = gates, gates
	return gates.SetFromMap(wanted.FeatureGates)
}
