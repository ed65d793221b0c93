package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// The limits of a state. All results together stay far below the size of a document on the board, also when
// they are indented.
const (
	maxResult         = 24 << 10 // the certificates of a machine, with RSA keys
	maxResultIndented = 32 << 10
	maxState          = 4 << 20
)

// Phase is how far a plan has come.
type Phase string

// The phases. A plan that was never opened has none.
const (
	Open        Phase = "open"
	Done        Phase = "done"         // all steps that are not optional are
	RollingBack Phase = "rolling back" // no step begins; every party undoes what it has begun
	RolledBack  Phase = "rolled back"  // all that was begun is undone
	Abandoned   Phase = "abandoned"    // closed by a person; what was begun stays as it is
)

// Finished reports whether another plan may be opened.
func (p Phase) Finished() bool { return p == Done || p == RolledBack || p == Abandoned }

// Machine identifies a machine. Copied disks share the ID, so both fields are compared.
type Machine struct {
	ID   string `json:"id"`   // systemd's machine ID
	Host string `json:"host"` // its host name
}

// State is the progress of a plan: one document on the board, which all its hosts change by compare-and-swap.
// So a step begins only if, at that very moment, all that it waits for is done, the plan is open, and the
// party belongs to this machine.
type State struct {
	Plan    string                 `json:"plan"`
	Nonce   string                 `json:"nonce"` // drawn at every write
	Phase   Phase                  `json:"phase"`
	Changed time.Time              `json:"changed"`
	Parties map[string]*PartyState `json:"parties,omitempty"`
	Steps   map[string]*StepState  `json:"steps,omitempty"`
	Events  []Event                `json:"events,omitempty"`
	// Late are the parties that no other one waits for. The plan is done without their steps.
	Late []string `json:"late,omitempty"`
	// Sequence counts the versions in the store. It is written beside the state.
	Sequence uint64 `json:"-"`
}

// PartyState says which machine executes a party.
type PartyState struct {
	Machine Machine   `json:"machine,omitzero"`
	Claimed time.Time `json:"claimed,omitzero"`
	// Stopped and Why are about the last run that ended before the part was done; they are empty while a run
	// is at work, and after it was killed.
	Stopped time.Time `json:"stopped,omitzero"`
	Why     string    `json:"why,omitempty"`
	// Left is why the part is left as it is instead of being undone: its machine is permanently lost.
	Left string `json:"left,omitempty"`
}

// StepState is the progress of a step.
type StepState struct {
	Mark   Mark            `json:"mark,omitempty"`
	Host   string          `json:"host,omitempty"`
	Began  time.Time       `json:"began,omitzero"`
	Ended  time.Time       `json:"ended,omitzero"`
	Undo   time.Time       `json:"undo,omitzero"`   // when undoing began
	Undone time.Time       `json:"undone,omitzero"` // when it was undone
	Left   bool            `json:"left,omitempty"`  // it counts as undone, but was left as it is
	Error  string          `json:"error,omitempty"` // of the last attempt to do or to undo it
	Result json.RawMessage `json:"result,omitempty"`
}

// Event is what happened to the plan apart from its steps: a party was claimed or taken over, the plan was
// rolled back or abandoned.
type Event struct {
	At   time.Time `json:"at"`
	Host string    `json:"host"`
	What string    `json:"what"`
}

// Encode returns the state as it is stored: one JSON object. It validates the state first.
func (s *State) Encode(p *Plan) ([]byte, error) {
	if err := s.Validate(p); err != nil {
		return nil, err
	}
	return json.Marshal(s)
}

// decodeState reads a state and checks that its plan can have come to it.
func decodeState(p *Plan, doc []byte) (*State, error) {
	if len(doc) > maxState {
		return nil, fmt.Errorf("read the state of plan %s: %d bytes (limit %d)", p.ID, len(doc), maxState)
	}
	var s State
	err := strictly(doc, &s)
	if err == nil {
		err = s.Validate(p)
	}
	if err != nil {
		return nil, fail.Refused(fmt.Errorf("read the state of plan %s: %w", p.ID, err),
			hint.F("nothing was done; %s", inspectAndClose(p.ID)))
	}
	if s.Parties == nil {
		s.Parties = map[string]*PartyState{}
	}
	if s.Steps == nil {
		s.Steps = map[string]*StepState{}
	}
	return &s, nil
}

// Validate returns an error unless the plan can have come to this state: no step was begun before those that
// it waits for were done, and none was undone before those that wait for it. Every state is validated when it
// is written and when it is read, so that a state of another plan, or a mix of two, is not acted on.
func (s *State) Validate(p *Plan) error {
	switch {
	case s.Plan != p.ID:
		return fmt.Errorf("it belongs to plan %.80q", s.Plan)
	case len(s.Events) > maxEvents:
		return fmt.Errorf("too many events: %d (limit %d)", len(s.Events), maxEvents)
	case !slices.Contains([]Phase{Open, Done, RollingBack, RolledBack, Abandoned}, s.Phase):
		return fmt.Errorf("unknown phase %.20q", s.Phase)
	}
	if err := p.checkLateParties(s.Late); err != nil {
		return err
	}
	parties := p.Parties()
	for name, party := range s.Parties {
		if !slices.Contains(parties, name) || party == nil {
			return fmt.Errorf("unknown party %.80q", name)
		}
	}
	for name, st := range s.Steps {
		step, ok := p.Step(name)
		if !ok || st == nil {
			return fmt.Errorf("unknown step %.80q", name)
		}
		if err := s.validateStep(p, step, st); err != nil {
			return fmt.Errorf("step %q: %w", name, err)
		}
	}
	if phase := s.phaseBySteps(p); phase != s.Phase {
		return fmt.Errorf("the phase is %q, but by its steps the plan is %q", s.Phase, phase)
	}
	return nil
}

func (s *State) validateStep(p *Plan, step Step, st *StepState) error {
	undo := st.Mark == Undoing || st.Mark == Undone
	switch {
	case !slices.Contains([]Mark{Begun, Failed, DoneOK, Undoing, Undone}, st.Mark):
		return fmt.Errorf("unknown mark %.20q", st.Mark)
	case s.Parties[step.Party] == nil:
		return fmt.Errorf("%s, although party %s is not claimed", st.Mark, step.Party)
	case undo && (s.Phase == Open || s.Phase == Done):
		return fmt.Errorf("%s, although the plan is %s", st.Mark, s.Phase)
	case undo && step.Final:
		return fmt.Errorf("%s, although it cannot be undone", st.Mark)
	case st.Left && st.Mark != Undone:
		return fmt.Errorf("%s, although it was left as it is", st.Mark)
	case len(st.Result) > maxResult:
		return fmt.Errorf("its result has %d bytes (limit %d)", len(st.Result), maxResult)
	}
	for _, b := range s.awaited(p, step.Name) {
		mark := s.markOf(b)
		if mark != DoneOK && (st.Mark != Undone || mark != Undoing && mark != Undone) {
			return fmt.Errorf("%s, although step %q, which comes before it, is %q", st.Mark, b, mark)
		}
	}
	return nil
}

var machineIDForm = regexp.MustCompile(`^[0-9a-f]{32}$`)

// ThisMachine returns systemd's machine ID and the host name.
func ThisMachine() (Machine, error) {
	host, err := os.Hostname()
	if err != nil {
		return Machine{}, fmt.Errorf("determine the host name: %w", err)
	}
	return machineBelow("/", host)
}

func machineBelow(root, host string) (Machine, error) {
	for _, path := range []string{"/etc/machine-id", "/var/lib/dbus/machine-id"} {
		text, err := os.ReadFile(filepath.Join(root, path))
		if id := strings.TrimSpace(string(text)); err == nil && machineIDForm.MatchString(id) {
			return Machine{ID: id, Host: host}, nil
		}
	}
	// A container has no systemd to give it an ID, and its host name is what tells it from the others.
	_, err := os.Stat(filepath.Join(root, "run/systemd/system"))
	if errors.Is(err, os.ErrNotExist) {
		sum := sha256.Sum256([]byte(host))
		return Machine{ID: hex.EncodeToString(sum[:16]), Host: host}, nil
	}
	return Machine{}, fail.New(fail.Failed, errors.New("no machine ID in /etc/machine-id"),
		"systemd-machine-id-setup")
}
