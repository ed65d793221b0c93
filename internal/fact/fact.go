// Package fact keeps "there is none" apart from "that could not be read". The zero value of each type is
// unread, so a reader that returns early cannot vouch for anything.
package fact

// A State says what has come of the attempt to read something.
type State string

// The states.
const (
	Unread State = ""
	Absent State = "absent" // the attempt has succeeded, and there is no such thing
	Read   State = "read"
)

// A Status is a state with the reason for it.
type Status struct {
	State State `json:"state,omitempty"`
	// Why is the error of an attempt that has failed.
	Why string `json:"why,omitempty"`
}

// Failed returns the status of an attempt that has ended with an error.
func Failed(err error) Status { return Status{Why: err.Error()} }

// Found returns the status of an attempt that has succeeded.
func Found(exists bool) Status {
	if exists {
		return Status{State: Read}
	}
	return Status{State: Absent}
}

// IsUnread reports whether nothing is known.
func (s Status) IsUnread() bool { return s.State == Unread }

// Reason returns why something is unread.
func (s Status) Reason() string {
	if s.Why == "" {
		return "nobody has tried to read it"
	}
	return s.Why
}
