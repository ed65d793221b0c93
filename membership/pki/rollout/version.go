package rollout

import (
	"fmt"
	"slices"
	"strings"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/fail"
	"etcd-steward/membership"
)

// servesBoth has the first patch, by minor version, that serves plaintext and TLS on one port. Older ones
// mix their two servers up at random (etcd pulls 15517, 15518).
var servesBoth = map[int64]int64{4: 25, 5: 8}

// checkServesBoth refuses members that could cut their plaintext clients off in the step ActionServe.
func checkServesBoth(c *membership.Cluster) error {
	var old []string
	for _, m := range c.Members {
		plaintext := slices.ContainsFunc(m.ClientURLs, func(u string) bool { return strings.HasPrefix(u, "http:") })
		if m.Answer == nil || !plaintext {
			continue
		}
		v, err := semver.NewVersion(m.Answer.Version)
		if err == nil && v.Major == 3 && (v.Minor < 4 || v.Patch < servesBoth[v.Minor]) {
			old = append(old, fmt.Sprintf("%s runs %s", m.Name, v))
		}
	}
	if len(old) == 0 {
		return nil
	}
	return fail.Refused(fmt.Errorf("this etcd cannot serve plaintext and TLS on one port, and would cut clients off: %s",
		strings.Join(old, ", ")), "first upgrade etcd to at least 3.4.25 or 3.5.8 (docs/operate/members.md)")
}
