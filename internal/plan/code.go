package plan

import (
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

// A Code is the secret that the machines of one plan share. A person carries it from one to the other; it is
// never in the store. Anyone who has it can write states that these machines act on.
type Code struct{ symbols string }

// newCode returns a new random code.
func newCode() Code { return Code{input.NewCode()} }

// ParseCode reads a code as people type it: in any case, with or without dashes and spaces.
func ParseCode(text string) (Code, error) {
	symbols, err := input.ParseCode("plan code", text)
	return Code{symbols}, fail.New(fail.Usage, err,
		"compare it with the code that was printed when the plan was made")
}

// Reveal returns the code in groups, for a person. There is no other way to print it.
func (c Code) Reveal() string { return input.GroupCode(c.symbols) }

// String hides the code from logs and error messages.
func (c Code) String() string { return "(plan code)" }

// GoString implements fmt.GoStringer for the same reason.
func (c Code) GoString() string { return c.String() }
