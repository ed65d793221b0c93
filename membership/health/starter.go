package health

import "etcd-steward/internal/hint"

// A Starter is a service that this machine's etcd needs, and that is not running.
type Starter struct {
	What, Unit string
	// LastError is from its journal; "" if that has none.
	LastError string
}

// Advice returns how to get it running.
func (s Starter) Advice() hint.Text {
	start := hint.F("{systemctl enable --now %s}", s.Unit)
	if s.LastError == "" {
		return start
	}
	return steps(hint.Plain("fix the cause of that error"), start)
}

func (s Starter) evidence() string {
	if s.LastError == "" {
		return s.What + " is not running here"
	}
	return s.What + " is not running here; its last error: " + s.LastError
}
