package plancmd

import (
	"fmt"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
)

// NeedsSharedStore is the advice for a plan of several machines that has no store.
const NeedsSharedStore = "pass a --store that all machines share: s3://bucket/prefix, or a directory on NFS"

// SharingWarning returns the warning before a plan of several machines; "" for a bucket. Whether others have
// mounted a directory cannot be seen from here.
func SharingWarning(s *command.Session) string {
	if strings.HasPrefix(strings.ToLower(s.Config.Store), "s3:") {
		return ""
	}
	return fmt.Sprintf("all machines of this plan must share the directory %s, as with NFS", s.Config.Store)
}
