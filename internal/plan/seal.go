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
