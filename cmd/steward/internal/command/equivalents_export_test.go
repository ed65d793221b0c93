package command

import (
	"strings"

	"etcd-steward/internal/hint"
)

// EachEquivalent visits the table, for a test that has the commands of steward.
func EachEquivalent(visit func(phrase []string, advice hint.Text)) {
	for _, e := range equivalents {
		for phrase := range strings.SplitSeq(e.phrases, ",") {
			visit(strings.Fields(phrase), e.advice)
		}
	}
}
