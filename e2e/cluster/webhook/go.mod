module numaplace.example/e2e/cluster/webhook

go 1.26.0
