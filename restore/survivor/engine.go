package survivor

import (
	"context"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/host/control"
)

// engine is an etcd program.
type engine struct {
	path    string
	version *semver.Version
	own     []string // arguments with which this program calls Serve; nil for a stock etcd
}

// findEngine returns the first program that can read the log of an etcd of this version.
func findEngine(ctx context.Context, o Options, version string) (engine, error) {
	e, err := control.FindProgram(ctx, o.Programs, o.Own, version)
	return engine{e.Path, e.Version, e.Own}, err
}
