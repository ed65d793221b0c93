package rolling

import (
	"errors"
	"fmt"

	"github.com/coreos/go-semver/semver"
)

// CheckGracefulStop returns why a member may abort its requests on SIGTERM, or nil if it finishes them.
//
// etcd stops gRPC abruptly when its serve loop returns. Since 3.5.18 that loop waits for the gRPC gateway,
// which outlasts the graceful shutdown.
func CheckGracefulStop(version string, gateway bool) error {
	if v, err := semver.NewVersion(version); err == nil && v.LessThan(*semver.New("3.5.18")) {
		return fmt.Errorf("etcd %s can abort requests when it stops (fixed in 3.5.18)", v)
	}
	if !gateway {
		return errors.New("etcd can abort requests when it stops, since enable-grpc-gateway is false")
	}
	return nil
}
