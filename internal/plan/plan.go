// Package plan executes work in steps on several hosts. It knows nothing of what the steps do.
//
// A plan is data: a pure function makes it from an observation, a person sees it, the store keeps it for all
// hosts, and each host executes its part with a command that names the plan. The package promises:
//
//   - a step begins only after all steps that it waits for are done;
//   - beginnings and ends are on this host's disk, then on the board, before the next thing happens;
//   - after a crash the same command resumes;
//   - a plan can be rolled back until its first step marked Final begins;
//   - a plan whose content was changed is not executed.
//
// A step may be done twice: after a crash its action is called again, so actions are idempotent.
package plan

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"
	"unicode/utf8"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Plan is an ordered set of steps, and the parties that execute them.
type Plan struct {
	// ID is the kind, a dash, and the first digits of the SHA-256 of the rest, so it names exactly this
	// content.
	ID      string    `json:"id"`
	Kind    string    `json:"kind"`    // lower-case words with dashes: member-add
	Title   string    `json:"title"`   // one sentence, for people
	Cluster string    `json:"cluster"` // etcd's cluster ID in hex; a plan for another cluster is refused
	Made    time.Time `json:"made"`
	MadeBy  string    `json:"made_by"` // host name, for people
	// Basis is the observation that the plan was made from. Its maker can tell by it whether the plan is
	// outdated.
	Basis    json.RawMessage `json:"basis,omitempty"`
	Warnings []string        `json:"warnings,omitempty"`
	Steps    []Step          `json:"steps"`
	// MayBeLate are the parties without which the plan can continue, and MaxLate is how many of them at once;
	// see [Runner.ContinueWithout]. No order between other parties may depend on their steps.
	MayBeLate []string `json:"may_be_late,omitempty"`
	MaxLate   int      `json:"max_late,omitempty"`
}

// Step is what one party does at once.
type Step struct {
	Name string `json:"name"` // unique in the plan: add-learner
	// Party is a role, not a machine: the first machine that executes a party's steps claims it, and then no
	// other machine can.
	Party  string          `json:"party"`
	Action string          `json:"action"` // its name in [Actions]
	Args   json.RawMessage `json:"args,omitempty"`
	Text   string          `json:"text"` // for people: "add m4 as a learner"
	// After names steps, of any party, that must be done first, besides all earlier ones of its own party.
	After []string `json:"after,omitempty"`
	// State describes the cluster after the step, for people: "3 voters, 3 up, quorum 2, 1 may fail".
	State string `json:"state,omitempty"`
	// Final means that the plan can only go forward once the step begins.
	Final bool `json:"final,omitempty"`
	// Optional means that the plan is done without it, as for the clean-up on a dead host.
	Optional bool `json:"optional,omitempty"`
	// Seconds is how long the step is expected to take; 0 if that is unknown.
	Seconds int `json:"seconds,omitempty"`
}

// The limits of a plan. Board on the board are indented, so a plan is measured like that.
const (
	maxSteps    = 256
	maxTextRune = 500
	maxArgs     = 16 << 10
	maxPlan     = 2 << 20
	maxWarnings = 32
	idDigits    = 16
)

var (
	kindForm    = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*$`)
	nameForm    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	clusterForm = regexp.MustCompile(`^[0-9a-f]{1,16}$`)
	idForm      = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*-[0-9a-f]{16}$`)
)

var errTampered = errors.New("the plan's content does not match its ID")

// New validates a plan and gives it its ID. Made must be set; it is kept to the second, in UTC. The plan must
// not be changed afterwards.
func New(p Plan) (*Plan, error) {
	p.Made = p.Made.UTC().Truncate(time.Second)
	body, _, err := p.canonical()
	if err != nil {
		return nil, err
	}
	// The plan is what a reader will decode: it shares no memory with the caller's, and has no bytes that
	// JSON would replace.
	p = Plan{}
	if err := strictly(body, &p); err != nil {
		return nil, fmt.Errorf("make a plan: %w", err)
	}
	if _, p.ID, err = p.canonical(); err != nil {
		return nil, err
	}
	if err := p.Validate(); err != nil {
		return nil, fmt.Errorf("make a plan: %w", err)
	}
	return &p, nil
}

// canonical returns the JSON of the plan without its ID, and the ID that belongs to it.
func (p *Plan) canonical() (body []byte, id string, err error) {
	q := *p
	q.ID = ""
	if body, err = json.Marshal(&q); err != nil {
		return nil, "", fmt.Errorf("encode plan: %w", err)
	}
	sum := sha256.Sum256(body)
	return body, p.Kind + "-" + hex.EncodeToString(sum[:])[:idDigits], nil
}

// Encode returns the plan as it is stored and printed: one JSON object.
func (p *Plan) Encode() ([]byte, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	return json.Marshal(p)
}

// decodePlan reads and validates a plan. Unknown fields are refused: they may ask for what this version
// cannot do.
func decodePlan(doc []byte) (*Plan, error) {
	if len(doc) > maxPlan {
		return nil, fmt.Errorf("read plan: %d bytes (limit %d)", len(doc), maxPlan)
	}
	var p Plan
	if err := strictly(doc, &p); err != nil {
		return nil, fail.Refused(fmt.Errorf("read plan: not a plan of this version of steward: %w", err),
			hint.F("install the same version on all machines: {steward version}"))
	}
	if err := p.Validate(); err != nil {
		return nil, fmt.Errorf("read plan: %w", err)
	}
	return &p, nil
}

// strictly decodes exactly one JSON value and refuses unknown fields.
func strictly(doc []byte, v any) error {
	dec := json.NewDecoder(bytes.NewReader(doc))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("trailing data after the JSON value")
	}
	return nil
}

// Validate returns an error unless the plan can be executed and its content matches its ID. Every plan is
// validated when it is written and when it is read.
func (p *Plan) Validate() error {
	if err := p.validateHead(); err != nil {
		return err
	}
	if err := p.validateSteps(); err != nil {
		return err
	}
	if err := p.validateOrder(); err != nil {
		return err
	}
	body, want, err := p.canonical()
	if err != nil {
		return err
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, body, "", "  "); err != nil {
		return fmt.Errorf("encode plan: %w", err)
	}
	if indented.Len() > maxPlan {
		return fmt.Errorf("the plan has %d bytes (limit %d)", indented.Len(), maxPlan)
	}
	if p.ID != want {
		return fail.Refused(fmt.Errorf("%w: the ID is %.80q, but the content belongs to %q", errTampered,
			p.ID, want), "nothing was done; make the plan again, and find out who changed it")
	}
	return nil
}

func (p *Plan) validateHead() error {
	switch {
	case !kindForm.MatchString(p.Kind) || len(p.Kind) > 40:
		return fmt.Errorf("invalid kind %.60q: want lower-case words with dashes", p.Kind)
	case !clusterForm.MatchString(p.Cluster):
		return fmt.Errorf("invalid cluster %.60q: want etcd's cluster ID in hex", p.Cluster)
	case p.Made.IsZero() || p.Made.Location() != time.UTC || !p.Made.Equal(p.Made.Truncate(time.Second)):
		return fmt.Errorf("invalid time %v: want UTC, to the second", p.Made)
	case len(p.Warnings) > maxWarnings:
		return fmt.Errorf("too many warnings: %d (limit %d)", len(p.Warnings), maxWarnings)
	case len(p.Steps) == 0 || len(p.Steps) > maxSteps:
		return fmt.Errorf("invalid number of steps %d: want 1 to %d", len(p.Steps), maxSteps)
	}
	return readable(append([]string{p.Title, p.MadeBy}, p.Warnings...)...)
}

const wantName = "want letters, digits, dots and dashes"

func (p *Plan) validateSteps() error {
	seen := map[string]bool{}
	for i := range p.Steps {
		s := &p.Steps[i]
		switch {
		case !nameForm.MatchString(s.Name):
			return fmt.Errorf("step %d has the invalid name %.80q: "+wantName, i+1, s.Name)
		case seen[s.Name]:
			return fmt.Errorf("duplicate step %q", s.Name)
		case !nameForm.MatchString(s.Party):
			return fmt.Errorf("step %q has the invalid party %.80q: "+wantName, s.Name, s.Party)
		case !nameForm.MatchString(s.Action):
			return fmt.Errorf("step %q has the invalid action %.80q: "+wantName, s.Name, s.Action)
		case len(s.Args) > maxArgs:
			return fmt.Errorf("step %q has arguments of %d bytes (limit %d)", s.Name, len(s.Args), maxArgs)
		case len(s.After) > maxSteps:
			return fmt.Errorf("step %q waits for %d steps (limit %d)", s.Name, len(s.After), maxSteps)
		}
		if err := readable(s.Text, s.State); err != nil {
			return fmt.Errorf("step %q: %w", s.Name, err)
		}
		seen[s.Name] = true
	}
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return !s.Optional }) {
		return errors.New("every step is optional")
	}
	return nil
}

// readable returns an error unless the texts are for people.
func readable(texts ...string) error {
	for _, t := range texts {
		if n := utf8.RuneCountInString(t); n > maxTextRune || !utf8.ValidString(t) {
			return fmt.Errorf("invalid text of %d characters (%.40q): want UTF-8, at most %d", n, t,
				maxTextRune)
		}
	}
	return nil
}

// Parties returns the parties of the plan, in the order in which they first appear.
func (p *Plan) Parties() []string {
	var all []string
	for _, s := range p.Steps {
		if !slices.Contains(all, s.Party) {
			all = append(all, s.Party)
		}
	}
	return all
}

// Step returns the step of that name.
func (p *Plan) Step(name string) (Step, bool) {
	i := p.stepIndex(name)
	if i < 0 {
		return Step{}, false
	}
	return p.Steps[i], true
}

func (p *Plan) stepIndex(name string) int {
	return slices.IndexFunc(p.Steps, func(s Step) bool { return s.Name == name })
}

// Of returns the steps of one party, in their order.
func (p *Plan) Of(party string) []Step {
	var all []Step
	for _, s := range p.Steps {
		if s.Party == party {
			all = append(all, s)
		}
	}
	return all
}

// Before returns the steps that a step waits for directly: those that it names, and the one before it of its
// own party.
func (p *Plan) Before(name string) []string {
	i := p.stepIndex(name)
	if i < 0 {
		return nil
	}
	before := slices.Clone(p.Steps[i].After)
	for _, earlier := range slices.Backward(p.Steps[:i]) {
		if earlier.Party == p.Steps[i].Party {
			if !slices.Contains(before, earlier.Name) {
				before = append(before, earlier.Name)
			}
			break
		}
	}
	return before
}

// Next returns the steps that wait for a step directly: the inverse of Before.
func (p *Plan) Next(name string) []string {
	var all []string
	for _, s := range p.Steps {
		if slices.Contains(p.Before(s.Name), name) {
			all = append(all, s.Name)
		}
	}
	return all
}

// allBefore returns all steps that a step waits for, directly or not.
func (p *Plan) allBefore(name string) map[string]bool {
	all := map[string]bool{}
	for todo := p.Before(name); len(todo) > 0; todo = todo[1:] {
		if !all[todo[0]] {
			all[todo[0]] = true
			todo = append(todo, p.Before(todo[0])...)
		}
	}
	return all
}

// Order returns the steps in an order in which they can be executed one after the other, as near to the
// written one as possible. It returns nil if there is none.
func (p *Plan) Order() []Step {
	done := map[string]bool{}
	order := make([]Step, 0, len(p.Steps))
	for range p.Steps {
		i := slices.IndexFunc(p.Steps, func(s Step) bool {
			return !done[s.Name] && !slices.ContainsFunc(p.Before(s.Name),
				func(b string) bool { return !done[b] })
		})
		if i < 0 {
			return nil
		}
		done[p.Steps[i].Name] = true
		order = append(order, p.Steps[i])
	}
	return order
}

// validateOrder returns an error unless every step can begin, and no required step waits for an optional one.
func (p *Plan) validateOrder() error {
	for _, s := range p.Steps {
		for i, name := range s.After {
			switch at := p.stepIndex(name); {
			case at < 0:
				return fmt.Errorf("step %q waits for the unknown step %.80q", s.Name, name)
			case slices.Contains(s.After[:i], name):
				return fmt.Errorf("step %q waits for step %q twice", s.Name, name)
			}
		}
		for _, name := range p.Before(s.Name) {
			if b, _ := p.Step(name); b.Optional && !s.Optional {
				return fmt.Errorf("required step %q depends on optional step %q", s.Name, name)
			}
		}
	}
	if p.Order() == nil {
		return errors.New("dependency cycle among the plan's steps")
	}
	return nil
}
