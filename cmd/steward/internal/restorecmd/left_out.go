package restorecmd

import (
	"etcd-steward/cmd/internal/restore/leftout"
	"etcd-steward/cmd/internal/restore/planner"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/cluster"
)

// rememberLeftOut lets health keep asking the members that a finished restore has declared gone.
func rememberLeftOut(s *command.Session, b cluster.Basis) {
	own, err := s.Machine().Named(s.EtcdName())
	if err != nil {
		return
	}
	r := leftout.Record{Etcd: own.Name, Restored: b.ClusterID}
	for _, m := range planner.LeftOut(b) {
		r.ClientURLs = append(r.ClientURLs, m.ClientURLs...)
	}
	err = leftout.Save(s.StateDir(), r)
	if err != nil {
		s.Warn("steward health will not notice if members that were left out return: %v", err)
	}
}
