package verify

import (
	"cmp"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// isOperators reports whether an operator may replace an object by one of another name.
func isOperators(r kube.Ref, o metav1.Object) bool {
	fate := converge.FateOf(r, o)
	return fate == converge.Operated || fate == converge.OperatorData && !holdsData(r, o)
}

// judgeAllGone judges the objects that the cluster lacks, once all types are listed.
func (s *sweep) judgeAllGone() {
	slices.SortFunc(s.gone, CompareRefs)
	var replaceable []converge.Dependent
	ownerOf := map[string]string{}
	for _, r := range s.gone {
		if u, err := s.Backup.Load(r); err == nil && len(u.GetOwnerReferences()) > 0 {
			ownerOf[string(u.GetUID())] = string(u.GetOwnerReferences()[0].UID)
			if isOperators(r, u) && !converge.Spent(u) {
				replaceable = append(replaceable, converge.NewDependent(r, s.Backup.Reader().TypeOf(r).Kind, u))
			}
		}
	}
	for uid, above := range ownerOf { // objects that own each other must not excuse each other
		for range converge.MaxOwnerDepth {
			s.uids[uid], above = s.uids[uid] || above == uid, ownerOf[above]
		}
	}
	s.successors = converge.Successors(replaceable, s.added)
	for _, r := range s.gone {
		s.judgeGone(r)
	}
	s.judgeInterrupted()
}

func (s *sweep) judgeGone(r kube.Ref) {
	if s.Ignore(r) || isContainer(r) && s.wasDeleting(r) {
		return
	}
	f := converge.Finding{
		Check: CheckMissing, State: converge.Failed, Component: converge.Workload, Object: r,
		Message: "in the backup, but deleted from the cluster", Next: s.undoCommand(r),
	}
	why := ""
	if e, _ := s.Backup.Find(r); e.Expires || isBookkeeping(r) {
		why = "maintained by Kubernetes"
	} else if e.Deleting || s.isDoomed(namespaceOf(r)) || s.isDoomed(definitionOf(r)) {
		why = "its deletion had begun before the restore point"
	} else if before, err := s.Backup.Load(r); err == nil {
		s.noteMirrorPod(r, before)
		why = whyDeleted(r, before, func(uid string) bool { return s.uids[uid] })
		if converge.FateOf(r, before) == converge.Operated {
			s.awaitOperator(&f, before)
		}
	} else {
		f.Evidence = []string{err.Error()}
	}
	if r.Is("", "namespaces") || s.isGone(namespaceOf(r)) {
		f.Next = s.Command("apply --namespace " + term.ShellWord(cmp.Or(r.Namespace, r.Name)))
	}
	switch successor, replaced := s.successors[r]; {
	case why != "":
		s.recordMovedOn(r, "deleted: "+why)
	case replaced:
		f.Message, f.Evidence = "its operator has replaced it by "+successor.Name, nil
		s.recordRoutine(f)
	default:
		s.recordUnlessAccepted(f, nil, &s.counts.Missing)
	}
}

// awaitOperator does not advise to revive an operator's object: the operator may have removed it on purpose.
func (s *sweep) awaitOperator(f *converge.Finding, before *unstructured.Unstructured) {
	owner := metav1.GetControllerOfNoCopy(before)
	f.State, f.Component = converge.Waiting, converge.Controller
	f.Message += "; " + owner.Kind + " " + owner.Name + " has not created it again"
	f.Evidence = []string{"to bring it back anyway: " + f.Next}
	f.Next = s.Client.Kubectl("describe", "-n", cmp.Or(f.Object.Namespace, "default"), "--",
		converge.OwnerKind(*owner).String()+"/"+owner.Name)
}

// isContainer reports whether deleting an object deletes all that it contains or defines.
func isContainer(r kube.Ref) bool {
	return r.Is("", "namespaces") || r.Is("apiextensions.k8s.io", "customresourcedefinitions")
}

// isDoomed reports whether a container was being deleted at the restore point, and has not been brought back.
func (s *sweep) isDoomed(r kube.Ref) bool {
	e, _ := s.Backup.Find(r)
	return e.Deleting && !s.uids[e.UID]
}

// judgeInterrupted names the namespaces and CRDs that were being deleted at the restore point. One that is
// merely stuck, with nothing left to lose, is a note.
func (s *sweep) judgeInterrupted() {
	doomed := map[kube.Ref]int{}
	for _, t := range []kube.Ref{namespaceOf(kube.Ref{}), definitionOf(kube.Ref{})} {
		for r := range s.Backup.Of(t) {
			if s.isDoomed(r) && !s.Ignore(r) {
				doomed[r] = 0
			}
		}
	}
	if len(doomed) == 0 {
		return
	}
	for _, t := range s.Backup.Types() {
		definition := definitionOf(t)
		for r, e := range s.Backup.Of(t) {
			for _, container := range []kube.Ref{namespaceOf(r), definition} {
				if _, found := doomed[container]; found && !e.Deleting {
					doomed[container]++
				}
			}
		}
	}
	for _, r := range slices.SortedFunc(maps.Keys(doomed), CompareRefs) {
		f := converge.Finding{
			Check: CheckMissing, State: converge.Note, Component: converge.Workload, Object: r,
			Message: "was being deleted at the restore point", Next: s.Command("history " + r.String()),
		}
		if doomed[r] == 0 && slices.Contains(s.terminating, r) {
			s.findings = append(s.findings, f)
		} else {
			f.State, f.Message = converge.Failed, f.Message+", so Kubernetes deletes it again"
			f.Evidence = []string{"the backup still has " + term.Counted(doomed[r], "object", "objects") +
				" of it; the revision before the deletion has all"}
			s.recordUnlessAccepted(f, nil, &s.counts.Missing)
		}
	}
}
