package fail

import "strings"

// A Need is an input that a command lacks.
type Need struct {
	Problem string
	// Flag supplies the input, as in "--name". Example is a value that would work, if one is known.
	Flag, Example string
}

// Missing is an error that names all inputs that a command lacks, so that its next run can succeed.
type Missing []Need

// Error returns one line per input.
func (m Missing) Error() string {
	lines := make([]string, len(m))
	for i, need := range m {
		lines[i] = need.Problem
	}
	return strings.Join(lines, "\n")
}
