package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/history"
)

type getOptions struct {
	selection selection
	point     command.PointOptions
	objects   source.Objects
	output    history.PrintOptions
}

func getCommand() *command.Spec {
	o := new(getOptions)
	return &command.Spec{
		Name: "get", Summary: "print the objects of a restore point, as kubectl does", Args: "[TYPE] [NAME...]",
		Usage: "steward kube get [TYPE[,TYPE] [NAME...] | TYPE/NAME...] [flags]",
		Help: `Reads a backup or a file. YAML, JSON and jsonpath show the values of Secrets.
Exits with 3 if nothing matches, or if requested content cannot be read.`,
		Details: `Neither etcd nor an API server is used. By default it reads the newest restore point and the
namespace "default". Without a TYPE it prints all types.` + objectDetails,
		Examples: []string{
			"steward kube get deploy,svc -n shop --to-time -15m",
			"steward kube get secret/db -n shop -o jsonpath='{.data.password}'",
			"steward kube get -A -l app=web -o name",
		},
		Flags: slices.Concat(o.selection.flags(session.ChangesNothing), []*command.Flag{
			command.Bool(&o.output.NoHeaders, "no-headers", "print tables without their titles"),
			command.Bool(&o.output.Labels, "show-labels", "add the labels to tables"),
			command.Bool(&o.output.ManagedFields, "show-managed-fields", "keep metadata.managedFields in YAML and JSON"),
		}, o.point.Flags(), command.ObjectFlags(&o.objects)),
		Uses: command.Reading | command.ObjectFormats | command.Spool, Infer: true,
		Run: command.Searching(o.run),
	}
}

func (o *getOptions) run(ctx context.Context, s *command.Call) (err error) {
	if err := o.chooseOutput(s); err != nil {
		return err
	}
	queries, types, err := o.selection.parseSeveral(s)
	if err != nil {
		return err
	}
	at, err := o.point.Point(s)
	if err != nil {
		return err
	}
	b, err := o.objects.OpenAt(ctx, s.Session, at)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	for i := range queries {
		q := &queries[i]
		if q.Types, err = resolveTypes(ctx, b.Reader, b.Discover, types[i]); len(q.Types) == 0 {
			noteUnread(ctx, s, b.Reader, q.Namespace)
		}
		if err != nil {
			return err
		}
		if q.Namespace == "" && !o.selection.everywhere {
			q.Namespace = "default"
		}
	}
	o.selection.noteDefaultNamespace(s, api.Options{}, queries...)
	l, err := history.PrintEach(ctx, s.Bars.Beside(s.Stdout), b.Reader, queries, o.output)
	if err != nil {
		return err
	}
	noteObjectProblems(s, l.Problems, fail.AdviceOf(l.FirstUnread))
	switch {
	case l.Unread > 0:
		return session.Wanting(fail.AdviceOf(l.FirstUnread), "%s cannot be read",
			term.Counted(l.Unread, "object", "objects"))
	case len(l.Unmatched) > 0:
		for _, q := range l.Unmatched[1:] {
			s.Warn("%q not found", q.Name)
		}
		return explainNoMatch(ctx, b, l.Unmatched[0])
	}
	return nil
}

func (o *getOptions) chooseOutput(c *command.Call) (err error) {
	format, template, _ := strings.Cut(c.Flags.Output, "=")
	o.output.Format, o.output.Now = format, time.Now()
	switch table := format == "table" || format == "wide"; {
	case o.output.ManagedFields && (table || format == "name"):
		return c.Usage("--show-managed-fields needs -o yaml or -o json")
	case o.output.Labels && !table:
		return c.Usage("--show-labels cannot be combined with -o %s", format)
	case format == "jsonpath":
		o.output.Template, err = history.ParseTemplate(template)
	}
	return err
}

// noteObjectProblems prints warnings, and each hint once. The caller prints the final hint.
func noteObjectProblems(c *command.Call, problems history.Problems, final hint.Text) {
	shown := map[string]bool{"": true, final.String(): true}
	for _, p := range problems {
		if c.Warn("%s", p); !shown[p.Hint.String()] {
			c.Note("hint: %s", p.Hint)
		}
		shown[p.Hint.String()] = true
	}
}

// explainNoMatch returns the result of a query without objects. Its hint points to other namespaces, similar
// names or earlier times.
func explainNoMatch(ctx context.Context, b *keys.Objects, q kube.Query) error {
	subject, advice := "objects", "if it was deleted, read an earlier restore point, as in --to-time -1h"
	if b.Point.File.Name != "" {
		advice = "if it was deleted, read an older file"
	}
	if len(q.Types) == 1 {
		subject = q.Types[0].String()
	}
	message := fmt.Sprintf("%s %q not found", subject, q.Name)
	if q.Name == "" {
		message, advice = "no "+subject+" found", strings.Replace(advice, "it was", "they were", 1)
	}
	if !q.Selector.Empty() {
		message += " with labels " + q.Selector.String()
	}
	if q.Namespace != "" && (len(q.Types) != 1 || q.Types[0].Namespaced) {
		message += fmt.Sprintf(" in namespace %q", q.Namespace)
	}
	if inNamespace(q) {
		other, _, err := findNamespace(ctx, b.Reader, q.Namespace)
		if err != nil {
			return err
		}
		advice = strings.TrimSpace(other + " " + advice)
	}
	similar, elsewhere := "", false
	for o, err := range b.Objects(ctx, kube.Query{Types: q.Types, Selector: q.Selector}) {
		switch {
		case err != nil:
			return err
		case q.Name == "" || o.Name == q.Name:
			elsewhere = true
		case q.Namespace == "" || o.Namespace == "" || o.Namespace == q.Namespace:
			similar = command.Resembling(q.Name, []string{similar, o.Name})
		}
	}
	switch {
	case similar != "":
		advice = fmt.Sprintf("did you mean %.253q? %s", similar, advice)
	case elsewhere && q.Namespace != "":
		advice = "-A finds matches in other namespaces; " + advice
	}
	return session.Wanting(advice, "%s at revision %d", message, b.Point.Revision)
}

// censusTopMax bounds --top.
const censusTopMax = 10_000

type censusOptions struct {
	selection selection
	top       int
	point     command.PointOptions
	objects   source.Objects
}

func censusCommand() *command.Spec {
	o := &censusOptions{top: 10}
	return &command.Spec{
		Name: "census", Summary: "count the objects and bytes of a restore point",
		Help: `Shows what fills etcd: objects and bytes by type and by namespace, the share of events, and the
largest keys.`,
		Details: `It also shows which key encrypts which objects, and whether that key was found. Sizes are those of
the current values, without etcd's history.` + objectDetails,
		Examples: []string{"steward kube census", "steward kube census -n shop --to-time -24h -o wide"},
		Flags: slices.Concat([]*command.Flag{
			o.selection.namespaceFlag(),
			command.Int(&o.top, "top", "`NUMBER` of types, namespaces and keys"),
		}, o.point.Flags(), command.ObjectFlags(&o.objects)),
		Uses: command.Reading | command.Spool, Infer: true,
		Run: command.Searching(o.run),
	}
}

type censusAnswer struct {
	Point point.Resolved `json:"point"`
	*history.Census
}

func (o *censusOptions) run(ctx context.Context, s *command.Call) (err error) {
	if o.top < 1 || o.top > censusTopMax {
		return s.Usage("--top %d: want 1 to %d", o.top, censusTopMax)
	}
	q, _, err := o.selection.parse(s, "")
	if err != nil {
		return err
	}
	at, err := o.point.Point(s)
	if err != nil {
		return err
	}
	b, err := o.objects.OpenAt(ctx, s.Session, at)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	noteUnread(ctx, s, b.Reader, q.Namespace)
	census, err := history.TakeCensus(ctx, b.Reader, q.Namespace, o.top)
	if err != nil {
		return err
	}
	if census.Total.Objects == 0 {
		return session.Wanting(hint.F("`{steward kube get namespaces %s}` lists the namespaces", o.objects.File.Args()),
			"no objects found in namespace %q at revision %d", q.Namespace, b.Point.Revision)
	}
	err = s.Answer(censusAnswer{b.Point.Resolved(), census}, census.Print)
	noteObjectProblems(s, census.Problems, hint.Text{})
	return err
}
