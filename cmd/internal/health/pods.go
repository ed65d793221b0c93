package health

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// pods returns nil unless the members run in pods.
func (j *judge) pods() *host.Pods { return j.Place.Pods }

// adviceInPods returns the advice for members that run in pods; empty where that for masters holds. None
// deletes a volume, which may be the only one of its history: `steward recover` renames data, and asks first.
func (j *judge) adviceInPods(k Kind, id uint64) hint.Text {
	m, _ := j.agreed.Member(id)
	switch k { //nolint:exhaustive // the advice of the others needs no master
	case QuorumLost, NoLeader:
		return j.regainQuorum()
	case "auth-refused":
		if len(j.up) == 0 && slices.ContainsFunc(j.View.Answers, lacksQuorumForLogin) {
			return j.regainQuorum()
		}
	case "fault-tolerance", "single-voter", "even-voters":
		if silent := j.silentVoters(); len(silent) > 0 {
			return j.awaitPod(silent[0])
		}
		return hint.Plain("if further pods exist, their logs say why they have not joined; otherwise raise the replicas")
	case "unreachable", "never-started":
		return j.awaitPod(m)
	case "learner":
		return steps(when("if stewardd does not promote it", j.advice.Promote(id)).Or(j.readLog(m.Name)),
			when("if it was scaled away", j.advice.Remove(id)))
	case "read-fails", "leader-flapping", "leader-differs", "member-stuck", "server-error", "lag",
		"peer-unreachable", WentBack:
		leader, _ := j.agreed.Member(j.agreed.Leader)
		return steps(hint.Plain("check the volume, the node and the network"), j.readLog(cmp.Or(m.Name, leader.Name)))
	case "cluster-differs":
		if m.Name != "" {
			return hint.F("to choose the history of %s: %s", m.Name, host.RecoverInPod(m.Name))
		}
	case HistoryBreak, ClusterChanged:
		if j.View == nil {
			return hint.F("see whether a replaced cluster still runs, before you choose a history: {steward health}")
		}
		return steps(hint.F("if the running cluster has the right data: {steward backup create --adopt}"),
			recoverIf("to get the earlier data back", j.anyName()))
	case "keys-dropped":
		return hint.F("if that was a mistake: {steward keys apply --prefix --timeline %s --to-revision %d}",
			j.Backup.Drop.Timeline, j.Backup.Drop.Revision)
	case "endpoint", "misrouted":
		return hint.Plain("drop the endpoint of a removed member; " +
			"let the endpoints name the members' Service, and each member advertise its pod's own name; " +
			"in a copy that has the original's store, the members shown here are the original's")
	case "certificate", "tls":
		return hint.Plain("put valid certificates into the Secret, and restart the pods one at a time")
	case "token-expires":
		return hint.Plain("put a new token into the Secret")
	case "clock":
		return hint.Plain("check the time synchronisation of the nodes")
	case BackupStale, "record-lag", "record-spooled", "retention", "standby-stale", "daemon-none",
		"daemon-silent", "job-failing":
		return hint.Plain("check that stewardd's container runs, and read its log")
	case "backup-not-configured", "key-untrusted", "example-keys", "keys-unpinned", "retention-differs":
		return hint.Plain("correct steward.yaml in the Secret (docs/operate/pods.md), and restart stewardd")
	case "cluster-renamed":
		return hint.F("the earlier backups: {steward backup list --cluster %s}", j.Backup.Upkeep.Rename.Name)
	case "force-new-cluster":
		return hint.Plain("remove force-new-cluster from etcd's settings, and restart its container")
	case "kit-none", "kit-ca-keys", "installer-ca-key", "restore-refused", "etcd-unprotected":
		return hint.Plain("members in pods need nothing: this concerns a master")
	}
	return hint.Text{}
}

func lacksQuorumForLogin(a probe.Answer) bool { return errors.Is(a.AuthErr, probe.ErrLoginQuorum) }

func (j *judge) silentVoters() []probe.Member {
	return slices.DeleteFunc(slices.Clone(j.agreed.Members),
		func(m probe.Member) bool { return m.Learner || j.answers(m) })
}

// awaitPod is for a silent member.
func (j *judge) awaitPod(m probe.Member) hint.Text {
	return steps(hint.Plain("a member heals by itself once its pod runs"), j.readLog(m.Name),
		when("if it was scaled away", j.advice.Remove(m.ID)))
}

// regainQuorum names the survivor with the most data. If enough members answer, none needs a recovery.
func (j *judge) regainQuorum() hint.Text {
	if j.agreed.Quorum || j.isApart() {
		return steps(hint.Plain("check the network and the certificates between the pods"), j.readLog(j.anyName()))
	}
	survivor, waiting := "", j.anyName()
	for _, a := range j.View.Answers {
		if lacksQuorumForLogin(a) {
			survivor = cmp.Or(survivor, j.pods().Names[a.Endpoint])
		}
	}
	if ours := j.ours(); len(ours) > 0 {
		byApplied := func(a, b *probe.Answer) int { return cmp.Compare(a.Applied, b.Applied) }
		best := slices.MaxFunc(ours, byApplied)
		survivor = cmp.Or(self(best).Name, j.pods().Names[best.Endpoint])
	}
	if silent := j.silentVoters(); len(silent) > 0 {
		waiting = silent[0].Name
	}
	return steps(hint.Plain("get the silent members' pods to run"), j.readLog(waiting),
		recoverIf("if their volumes are lost for good", survivor))
}

// anyName returns the name of a member; "" if neither the members nor the store have told one.
func (j *judge) anyName() string {
	for _, a := range j.ours() {
		if name := self(a).Name; name != "" {
			return name
		}
	}
	return cmp.Or(slices.Sorted(maps.Values(j.pods().Names))...)
}

func (j *judge) readLog(member string) hint.Text {
	if member == "" {
		return hint.Plain("a member that waits says why in its log, with the next command")
	}
	return host.LogOfPod(member)
}

func recoverIf(condition, member string) hint.Text {
	if member == "" {
		return hint.F("%s, run recover in a surviving member's container (docs/operate/pods.md)", condition)
	}
	return hint.F("%s: %s", condition, host.RecoverInPod(member))
}

// follows reports whether a restore has put one answer's cluster in the place of another's. The revisions
// alone would say the same of an unrelated cluster that has got an old address.
func (j *judge) follows(restored, old *probe.Answer) bool {
	_, hasRestored := j.pods().IsReplaced[restored.ClusterID]
	_, hasOld := j.pods().IsReplaced[old.ClusterID]
	return restored.RestoredAfter(old) && (hasRestored && hasOld || side{old}.lists(restored))
}

// findSidesInPods returns the members of replaced clusters, and those of their successor that answer. The
// revisions come before the store, which returns to an old cluster that stewardd has reached for a while.
func (j *judge) findSidesInPods() (restored, old side) {
	all := slices.Concat(j.up, j.LeftOut)
	for _, a := range all {
		isReplaced, isStored := j.pods().IsReplaced[a.ClusterID]
		switch {
		case slices.ContainsFunc(all, func(b *probe.Answer) bool { return j.follows(b, a) }):
			old = append(old, a)
		case slices.ContainsFunc(all, func(b *probe.Answer) bool { return j.follows(a, b) }),
			isStored && !isReplaced:
			restored = append(restored, a)
		case isReplaced:
			old = append(old, a)
		}
	}
	return restored, old
}

// replacedInPods is critical even without the old members' quorum, which one more old volume brings back.
func (j *judge) replacedInPods() {
	restored, old := j.findSidesInPods()
	if len(old) == 0 {
		return
	}
	successor, next := "no member answers", hint.Plain("first get the restored cluster's pods to run")
	if len(restored) > 0 {
		successor, next = restored.describe(), hint.Text{}
	}
	next = steps(next, hint.Plain("join the replaced members to the restored cluster, which renames their data"))
	for _, a := range old {
		name := cmp.Or(self(a).Name, j.pods().Names[a.Endpoint])
		next = steps(next, recoverIf("for "+a.Endpoint, name))
	}
	j.add(Critical, SplitBrain, 0, draft{
		Text: "a cluster that was replaced still runs", Evidence: "restored: " + successor + "; replaced: " + old.describe(),
	})
	j.unite(CauseSplitBrain, next, SplitBrain, "single-voter", "even-voters", "fault-tolerance", QuorumLost, NoLeader,
		HistoryBreak, "history-unchecked", ClusterChanged, "cluster-differs", "unreachable", "peer-unreachable")
}
