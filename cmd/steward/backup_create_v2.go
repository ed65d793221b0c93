package main

import (
	"context"

	"etcd-steward/internal/probe"
)

// noteV2Keys warns if the member of a snapshot has keys that the snapshot lacks.
func noteV2Keys(ctx context.Context, c *call, access probe.Access, endpoint string) {
	if probe.HasV2Keys(ctx, access, endpoint) {
		c.note("warning: this cluster has keys of the v2 API, which no backup contains")
	}
}
