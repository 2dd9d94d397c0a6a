module numaplace.example/e2e/cluster/webhook

go 1.27.0
