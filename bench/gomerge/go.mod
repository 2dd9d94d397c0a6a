// Marks the module's root. build.sh takes the dependencies from e2e/conformance/kubelet-1.38.mod.
module numaplace.example/bench/gomerge

go 1.27.0
