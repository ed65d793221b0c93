// Pause does nothing until it is told to end. It keeps the sandbox of a pod alive under a real kubelet, and
// is the program of pods whose work does not matter. It ignores its arguments.
package main

import (
	"os"
	"os/signal"
	"syscall"
)

func main() {
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM, syscall.SIGINT)
	<-end
}
