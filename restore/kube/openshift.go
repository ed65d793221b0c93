package kube

import (
	"context"
	"fmt"
	"strings"

	"etcd-steward/backup/query"
	"etcd-steward/internal/term"
)

// OpenShift runs further API servers on the same etcd, for Routes, image streams and the like.
const openShiftKube, openShiftOwn = "/kubernetes.io/", "/openshift.io/"

// Unread returns a warning if the cluster keeps objects of a namespace below a second prefix; "" if not. An
// empty namespace stands for the whole cluster. Only on OpenShift does it cost a pass over the Source.
func (r *Reader) Unread(ctx context.Context, namespace string) (string, error) {
	if r.prefix != openShiftKube || r.source == nil {
		return "", nil
	}
	const maxNamed = 5
	n, named := 0, []string{}
	for kv, err := range r.Keys(ctx, query.Prefix(openShiftOwn)) {
		if err != nil {
			return "", err
		}
		rest := string(kv.Key[len(openShiftOwn):])
		dir, in, name := splitKey(rest)
		if name == "" || namespace != "" && in != namespace {
			continue
		}
		if n++; namespace == "" {
			rest = dir // the names of OAuth tokens are confidential
		}
		if len(named) < maxNamed && (n == 1 || named[len(named)-1] != rest) {
			named = append(named, rest)
		}
	}
	if n == 0 {
		return "", nil
	}
	return fmt.Sprintf("not included: %s of OpenShift below /openshift.io, such as %s",
		term.Counted(n, "object", "objects"), printable(strings.Join(named, ", "))), nil
}
