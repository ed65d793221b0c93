package history

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// PrintOptions say how objects are printed.
type PrintOptions struct {
	// Format is table, wide, yaml, json or name.
	Format string
	// ManagedFields keeps metadata.managedFields in YAML and JSON.
	ManagedFields bool
	// Template replaces Format.
	Template *Template
	// NoHeaders leaves out the titles of tables, and Labels adds a column to them.
	NoHeaders, Labels bool
	// Now is the time at which ages are given.
	Now time.Time
}

// A Listing is the outcome of PrintEach.
type Listing struct {
	Printed  int
	Problems Problems
	// Unread counts the objects whose content or labels were asked for, but are encrypted or malformed.
	// FirstUnread is the error of the first.
	Unread      int
	FirstUnread error
	// Unmatched are the queries without an object.
	Unmatched []kube.Query
}

func (l *Listing) addUnread(o *kube.Object, err error) {
	l.Problems.addError(o, err)
	if !errors.Is(err, kube.ErrUnknownType) {
		l.Unread++
		l.FirstUnread = cmp.Or(l.FirstUnread, err)
	}
}

// A printer returns no error for an unreadable object.
type printer interface {
	printObject(o *kube.Object) error
	finish() error
}

// PrintEach writes the objects of several queries as one list. The queries have the same namespace. It
// leaves out internal objects, unless a query names their type.
func PrintEach(ctx context.Context, w io.Writer, r *kube.Reader, queries []kube.Query, o PrintOptions,
) (*Listing, error) {
	q := commonQuery(queries)
	l, out := &Listing{}, bufio.NewWriterSize(w, 64<<10)
	var p printer
	single := q.Name != "" && len(q.Types) == 1 && (q.Namespace != "" || !q.Types[0].Namespaced)
	switch {
	case o.Template != nil:
		p = &templatePrinter{
			template: o.Template, out: out, listing: l, list: !single, terminal: term.IsTerminal(w),
		}
	case o.Format == "name":
		p = namePrinter{out, r}
	case o.Format == "yaml", o.Format == "json":
		p = &documentPrinter{PrintOptions: o, out: out, listing: l, list: !single}
	default:
		p = &tablePrinter{
			PrintOptions: o, out: out, width: term.Width(w), problems: &l.Problems, reader: r, query: q,
		}
	}
	for _, q := range queries {
		before := l.Printed
		if err := l.printMatches(ctx, p, r, q); err != nil {
			return nil, err
		}
		if l.Printed == before {
			l.Unmatched = append(l.Unmatched, q)
		}
	}
	if err := p.finish(); err != nil {
		return nil, err
	}
	return l, out.Flush()
}

// commonQuery returns what queries agree on, which decides the form of their list.
func commonQuery(queries []kube.Query) (common kube.Query) {
	same := func(a, b kube.Type) bool { return a.String() == b.String() }
	for i, q := range queries {
		if i == 0 {
			common = q
		} else if common.Name = ""; !slices.EqualFunc(common.Types, q.Types, same) {
			common.Types = nil
		}
	}
	return common
}

func (l *Listing) printMatches(ctx context.Context, p printer, r *kube.Reader, q kube.Query) error {
	for object, err := range r.Objects(ctx, q) {
		if err != nil {
			return err
		}
		if object.Internal() && len(q.Types) == 0 {
			continue
		}
		if !q.Selector.Empty() {
			if _, err := object.Meta(); err != nil {
				l.addUnread(object, err)
				continue
			}
		}
		l.Problems.addProblem(object, object.Unserved(), hint.Text{})
		l.Problems.addProblem(object, strings.TrimPrefix(converge.DeletionWarning(object), object.String()+" "), hint.Text{})
		if err := p.printObject(object); err != nil {
			return err
		}
		l.Printed++
	}
	return nil
}

type namePrinter struct {
	out    io.Writer
	reader *kube.Reader
}

func (p namePrinter) printObject(o *kube.Object) error {
	_, err := fmt.Fprintln(p.out, kindAndName(p.reader.TypeOf(o.Ref), o))
	return err
}

// kindAndName returns a name such as "deployment.apps/web", as kubectl does. If no kind names the type, its
// resource does.
func kindAndName(t kube.Type, o *kube.Object) string {
	if t.Kind != "" && !o.Internal() {
		t.Resource = strings.ToLower(t.Kind)
	}
	return t.String() + "/" + term.Clean(o.Name)
}

func (namePrinter) finish() error { return nil }

// shorten bounds a text from a backup. The longest valid name fits.
func shorten(text string) string {
	const longest = 400
	if len(text) > longest {
		return text[:longest] + "..."
	}
	return text
}

// maxProblems bounds the problems that are told apart.
const maxProblems = 100

// A Problem is shared by some objects of one type.
type Problem struct {
	Reason  string    `json:"reason"`
	Objects int64     `json:"objects"`
	First   kube.Ref  `json:"first"`
	Hint    hint.Text `json:"hint,omitzero"`
}

// String returns one line.
func (p Problem) String() string {
	subject := shorten(p.First.String())
	if p.Objects > 1 {
		subject += fmt.Sprintf(" and %s more", term.Count(p.Objects-1))
	}
	return subject + ": " + p.Reason
}

// Problems are in the order of their first objects.
type Problems []Problem

func (all *Problems) addError(o *kube.Object, err error) {
	all.addProblem(o, err.Error(), fail.AdviceOf(err))
}

// addProblem counts an object, unless the reason is empty.
func (all *Problems) addProblem(o *kube.Object, reason string, advice hint.Text) {
	if reason == "" {
		return
	}
	for i := range *all {
		if p := &(*all)[i]; i == maxProblems || p.First.Is(o.Group, o.Resource) && p.Reason == reason {
			p.Objects++
			return
		}
	}
	if len(*all) == maxProblems {
		reason, advice = "further problems", hint.Text{}
	}
	*all = append(*all, Problem{Reason: reason, Objects: 1, First: o.Ref, Hint: advice})
}

func (all *Problems) addIfLossy(o *kube.Object) {
	if o.Lossy() {
		all.addProblem(o, "fields that this version of steward does not know are not shown",
			hint.Plain("upgrade steward to see them; a restore of the whole cluster keeps them"))
	}
}
