package membership

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Gate is a precondition that is not met.
type Gate struct {
	Rule     string // what must hold
	Evidence string // what was seen instead
	Safe     string // what makes it hold
	Force    bool   // an operator may override it with a reason
	Member   uint64 // that it is about; 0: the cluster
	Fix      Fix    // the change of members that makes it hold; 0: Safe says it all
}

// Fix is a change of members. Package membership knows its command.
type Fix int

// The changes that make a precondition hold.
const (
	FixRestoreQuorum Fix = iota + 1
	FixRemoveMember
	FixReplaceMember
	FixSettleLearner // promote or remove it
	FixAddMember
)

// String returns the rule and the evidence.
func (g Gate) String() string { return g.Rule + ": " + g.Evidence }

// PassGates refuses with exit code 4, unless all gates can be overridden and force gives the reason. It returns
// those that were overridden, as warnings. advise explains what makes a gate hold; nil: its Safe does.
func PassGates(gates []Gate, force string, advise func(Gate) hint.Text) (overridden []string, err error) {
	var hard, soft []Gate
	for _, g := range gates {
		switch {
		case !g.Force:
			hard = append(hard, g)
		case force == "":
			soft = append(soft, g)
		default:
			overridden = append(overridden, fmt.Sprintf("forced (%s): %s", force, g))
		}
	}
	closed := append(hard, soft...)
	if len(closed) == 0 {
		return overridden, nil
	}
	text := hint.Parse(closed[0].Safe)
	if advise != nil {
		text = advise(closed[0])
	}
	if len(hard) == 0 {
		text = hint.F(`%s; to override it, add --force "REASON"`, text)
	}
	return overridden, Refuse(text, closed...)
}

// Refuse returns the refusal of a change, with exit code 4.
func Refuse(advice hint.Text, gates ...Gate) error {
	texts := make([]string, len(gates))
	for i, g := range gates {
		texts[i] = g.String()
	}
	return fail.Refused(errors.New("refused: precondition not met: "+strings.Join(texts, "; ")), advice)
}

// KnownGates limits a reason to the gates that were closed when it was given: its author did not know of
// those that closed since.
func KnownGates(now, then []Gate) []Gate {
	for i, g := range now {
		now[i].Force = g.Force && slices.ContainsFunc(then,
			func(k Gate) bool { return k.Rule == g.Rule && k.Member == g.Member })
	}
	return now
}
