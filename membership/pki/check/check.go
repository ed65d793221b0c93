package check

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"etcd-steward/internal/hint"
)

// A Level says how urgent a problem is.
type Level int

// The levels. Info is no reason to act now.
const (
	Info Level = iota
	Warning
	Critical
)

// String returns the level as a word.
func (l Level) String() string { return [...]string{"info", "warning", "critical"}[l] }

// MarshalText returns the level as a word.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// A Problem is one fault of a role, or a fact worth knowing.
type Problem struct {
	Level Level  `json:"severity"`
	Code  string `json:"code"` // listed in docs/develop/checks.md
	Text  string `json:"text"`
	// Next has the next steps, separated by "; ", each with its command last.
	Next hint.Text `json:"next,omitzero"`
	// Fails reports that new connections fail, now or after the next start.
	Fails bool `json:"fails"`
}

// OfDates reports whether the problem is one that Dates finds.
func (p Problem) OfDates() bool {
	return p.Code == "expires" || p.Code == "expired" || p.Code == "not-yet-valid"
}

// A Result is the verdict on one role.
type Result struct {
	// DaysLeft and Expires are those of the first certificate in Chain to expire.
	DaysLeft *int      `json:"days_left"`
	Expires  time.Time `json:"expires,omitzero"`
	Role     string    `json:"role"`
	Holder   string    `json:"holder,omitempty"`
	Where    string    `json:"where"`
	// State is "ok", "partial" (not everything was checked), "warning", "critical" or "fails".
	State   string   `json:"state"`
	Subject string   `json:"subject,omitempty"`
	Issuer  string   `json:"issuer,omitempty"`
	Serial  string   `json:"serial,omitempty"`
	Key     string   `json:"key_type,omitempty"`
	Names   []string `json:"names,omitempty"`
	// Seen says what running processes serve and accept.
	Seen     []string  `json:"seen,omitempty"`
	Problems []Problem `json:"problems"`
	// Chain has the certificates on which the role depends.
	Chain []*x509.Certificate `json:"-"`
	// Foreign is that of the role.
	Foreign bool `json:"-"`
}

// Fails reports whether new connections in this role fail.
func (r Result) Fails() bool {
	return slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Fails })
}

// Unloaded reports whether a program still runs with an earlier content of one of its files.
func Unloaded(roles []Result, holder string) bool {
	return slices.ContainsFunc(roles, func(r Result) bool {
		return r.Holder == holder &&
			slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Code == "not-loaded" })
	})
}

// Level returns the level of the worst problem.
func (r Result) Level() (worst Level) {
	for _, p := range r.Problems {
		worst = max(worst, p.Level)
	}
	return worst
}

// Judge returns a result for each role, the first to expire first. Those without a date come last.
func Judge(roles []Role, now time.Time) []Result {
	all := make([]Result, 0, len(roles))
	for _, r := range roles {
		j := &judge{Role: r, now: now, result: Result{
			Role: r.Name, Holder: r.Holder, Where: r.Where(), Foreign: r.Foreign, Problems: []Problem{},
		}}
		j.judgeRole()
		all = append(all, j.summarize())
	}
	never := math.MaxInt
	slices.SortStableFunc(all, func(a, b Result) int {
		return cmp.Compare(*cmp.Or(a.DaysLeft, &never), *cmp.Or(b.DaysLeft, &never))
	})
	return all
}

// A judge collects the result of one role.
type judge struct {
	Role
	now    time.Time
	result Result
}

func (j *judge) judgeRole() {
	switch j.Kind {
	case Bundle:
		j.judgeBundle()
	case CRL:
		j.judgeCRL()
	case Plaintext:
		j.judgePlaintext()
	case Endpoint:
		j.judgeEndpoint()
	default:
		j.judgePair()
	}
}

func (j *judge) addProblem(p Problem) {
	if j.Optional {
		p.Level = min(p.Level, Warning)
	}
	if !slices.ContainsFunc(j.result.Problems, func(q Problem) bool { return reflect.DeepEqual(p, q) }) {
		j.result.Problems = append(j.result.Problems, p)
	}
}

// notef adds a problem with which the role still works.
func (j *judge) notef(l Level, code string, next hint.Text, format string, a ...any) {
	j.addProblem(Problem{Level: l, Code: code, Next: next, Text: fmt.Sprintf(format, a...)})
}

// failf adds a problem with which the role does not work.
func (j *judge) failf(code string, next hint.Text, format string, a ...any) {
	j.addProblem(Problem{
		Level: Critical, Code: code, Next: next, Text: fmt.Sprintf(format, a...),
		Fails: true,
	})
}

func (j *judge) summarize() Result {
	r := j.result
	if len(r.Chain) > 0 {
		c := r.Chain[0]
		r.Subject, r.Issuer, r.Serial = c.Subject.String(), c.Issuer.String(), c.SerialNumber.Text(16)
		r.Names, r.Expires = namesOf(c), endOf(r.Chain)
		r.Key, _ = strengthOf(c)
		r.DaysLeft = new(int(math.Floor(float64(r.Expires.Unix()-j.now.Unix()) / day.Seconds())))
	}
	switch {
	case r.Fails():
		r.State = "fails"
	case r.Level() > Info:
		r.State = r.Level().String()
	case slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Code == "unchecked" }):
		r.State = "partial"
	default:
		r.State = "ok"
	}
	return r
}
