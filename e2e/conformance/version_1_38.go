//go:build kubelet_1_38

package main

import "k8s.io/kubernetes/pkg/kubelet/lifecycle"

const kubeletVersion = "1.38"

type failureContext = *lifecycle.PodAdmitAttributes
