package recovery

// Voters returns the cluster's voters as the best source has them: a side with a quorum, the store, a member
// that answers, a disk, or etcd's settings.
func Voters(masters []Master) []Member {
	s := newScene(masters, Wishes{})
	for _, side := range s.sides {
		continuesStore := s.store.Revision == 0 || side.Cluster == s.store.Cluster
		if side.Quorum && continuesStore && len(side.Voters) > 1 {
			return side.Voters
		}
	}
	if len(s.store.Members) > 0 {
		return s.store.Members
	}
	return s.votersOf("")
}

// votersOf returns the voters of a cluster; with "", those of any.
func (s *scene) votersOf(cluster string) []Member {
	for _, side := range s.sides {
		if (cluster == "" || side.Cluster == cluster) && len(side.Voters) > 0 {
			return side.Voters
		}
	}
	for _, m := range byProgress(s.masters) {
		isCurrent := m.Disk.Reach >= s.store.Revision || len(s.store.Members) == 0
		if (cluster == "" || m.Disk.Cluster == cluster) && len(m.Disk.Voters) > 0 && isCurrent {
			return m.Disk.Voters
		}
	}
	if len(s.store.Members) > 0 {
		return s.store.Members
	}
	var longest []Member
	for _, m := range s.masters {
		if len(m.Configured) > len(longest) {
			longest = m.Configured
		}
	}
	return longest
}
