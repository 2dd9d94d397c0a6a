//go:build tools

// Package tools pins Multus and its delegate, which the cluster tests build and run.
package tools

import (
	_ "github.com/containernetworking/plugins/plugins/main/host-device"
	_ "gopkg.in/k8snetworkplumbingwg/multus-cni.v4/cmd/multus"
)
