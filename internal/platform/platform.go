package platform

import "os"

// InPod reports whether a kubelet has started this process.
func InPod() bool { return os.Getenv("KUBERNETES_SERVICE_HOST") != "" }

// An Inode has what os.Stat does not tell.
type Inode struct {
	Number uint64
	Born   int64 // Unix time in nanoseconds; 0 if unknown
}
