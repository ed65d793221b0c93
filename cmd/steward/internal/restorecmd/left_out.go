package restorecmd

import (
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// rememberLeftOut lets health keep asking the members that a finished restore has declared gone.
func rememberLeftOut(s *command.Session, b cluster.Basis) {
	own, err := s.Machine().Named(s.EtcdName())
	if err != nil {
		return
	}
	r := planner.LeftOutRecord{Etcd: own.Name, Restored: b.ClusterID}
	for _, m := range planner.LeftOut(b) {
		r.ClientURLs = append(r.ClientURLs, m.ClientURLs...)
	}
	err = planner.SaveLeftOut(s.StateDir(), r)
	if err != nil {
		s.Warn("steward health will not notice if members that were left out return: %v", err)
	}
}
