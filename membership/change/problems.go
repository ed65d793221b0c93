package change

import (
	"cmp"
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// problems are the failed checks of a machine.
type problems []error

func (p *problems) add(results ...error) {
	for _, err := range results {
		if err != nil {
			*p = append(*p, err)
		}
	}
}

// passes adds the result of a check on which others depend, and reports whether it is nil.
func (p *problems) passes(err error) bool {
	p.add(err)
	return err == nil
}

// err returns an only problem unchanged. Several are numbered, and so are their hints.
func (p *problems) err() error {
	if len(*p) < 2 {
		return cmp.Or(*p...)
	}
	var lines []error
	var hints []hint.Text
	for i, err := range *p {
		lines = append(lines, fmt.Errorf("(%d) %w", i+1, err))
		if advice := fail.AdviceOf(err); !advice.IsZero() {
			hints = append(hints, hint.F("(%d) %s", i+1, advice))
		}
	}
	return fail.Refused(fmt.Errorf("this machine has %d problems:\n%w", len(lines), errors.Join(lines...)),
		hint.Join("; ", hints...))
}
