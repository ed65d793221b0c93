package main

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// statusPage times requests over loopback for the status page of a cluster with 1,000 hourly snapshots and 5
// gaps. The first request also parses the template.
func (b *bench) statusPage() {
	// Only a package below cmd can import the page.
	out, err := exec.CommandContext(b.Context(), "go", "test", "-run", "^$", "-bench", "Request",
		"-benchtime", "1x", "-count", strconv.Itoa(b.rounds), "etcd-steward/cmd/internal/daemon/page").CombinedOutput()
	var times []float64
	var size float64
	for line := range strings.Lines(string(out)) {
		var name string
		var ns float64
		if _, err := fmt.Sscanf(line, "%s 1 %f ns/op %f bytes", &name, &ns, &size); err == nil {
			times = append(times, ns/1e6)
		}
	}
	if err != nil || len(times) != b.rounds {
		b.Fatalf("request the status page: %v\n%s", err, out)
	}
	b.limit("status page with 1,000 snapshots and 5 gaps: time", 50, "ms", times)
	b.limit("status page with 1,000 snapshots and 5 gaps: size", 200, "KB", []float64{size / 1000})
}
