package command

import (
	"fmt"
	"slices"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/platform"
)

// portable are the groups and commands that need no master. A new one is Linux's until it is listed.
var portable = []string{
	"backup", "keys", "kube", "health", "fleet", "identity", "audit", "config", "version", "completion", "man",
	"recover", // with --ssh
}

func (s *Spec) checkPlatform() error {
	path := s.Path()
	if platform.Linux || s.Hidden || path == "" || path == "restore" || path == "restore data-dir" ||
		slices.Contains(portable, s.path[0]) && path != "backup kit" {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("%s needs Linux", path),
		"run it on a master; here you can use backup, keys, kube, health, fleet and restore data-dir")
}
