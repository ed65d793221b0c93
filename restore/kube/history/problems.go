package history

import (
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// maxProblems bounds the problems that are told apart.
const maxProblems = 100

// A Problem is shared by some objects of one type.
type Problem struct {
	Reason  string   `json:"reason"`
	Objects int64    `json:"objects"`
	First   kube.Ref `json:"first"`
	Hint    string   `json:"hint,omitempty"`
}

// String returns one line.
func (p Problem) String() string {
	subject := shorten(p.First.String())
	if p.Objects > 1 {
		subject += fmt.Sprintf(" and %s more", term.Count(p.Objects-1))
	}
	return subject + ": " + p.Reason
}

// Problems are in the order of their first objects.
type Problems []Problem

func (all *Problems) addError(o *kube.Object, err error) {
	all.addProblem(o, err.Error(), fail.HintOf(err))
}

// addProblem counts an object, unless the reason is empty.
func (all *Problems) addProblem(o *kube.Object, reason, hint string) {
	if reason == "" {
		return
	}
	for i := range *all {
		if p := &(*all)[i]; i == maxProblems || p.First.Is(o.Group, o.Resource) && p.Reason == reason {
			p.Objects++
			return
		}
	}
	if len(*all) == maxProblems {
		reason, hint = "further problems", ""
	}
	*all = append(*all, Problem{Reason: reason, Objects: 1, First: o.Ref, Hint: hint})
}

func (all *Problems) addIfLossy(o *kube.Object) {
	if o.Lossy() {
		all.addProblem(o, "fields that this version of steward does not know are not shown",
			"upgrade steward to see them; a restore of the whole cluster keeps them")
	}
}
