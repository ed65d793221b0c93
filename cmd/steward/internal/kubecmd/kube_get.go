package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/inspect"
)

func kubeGetCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Usage:     "print the objects of a restore point, as kubectl does",
		UsageText: "steward kube get [TYPE[,TYPE][/NAME] | TYPE NAME] [-n NAMESPACE | -A] [flags]",
		ArgsUsage: "[TYPE] [NAME]",
		Description: `Reads the repository alone: neither etcd nor an API server is used. By default it reads the newest restore point and the
namespace "default". Without a TYPE it prints all types.

   steward kube get deploy,svc -n shop --to-time -15m
   steward kube get secret/db -n shop -o yaml
   steward kube get -A -l app=web -o name

YAML and JSON show the values of Secrets. Keys for encryption at rest come from --encryption-config, this machine and the node kits.

Exits with 3 if nothing matches, or if requested content cannot be read.`,
		Flags: slices.Concat(selectFlags(), command.PointFlags(), ObjectFlags(), []cli.Flag{
			command.BoolFlag("show-managed-fields", "keep metadata.managedFields in YAML and JSON"),
		}),
		Action: command.Restoring(kubeGet),
	}
}

func kubeGet(ctx context.Context, s *command.Session) (err error) {
	command.BoundMemory()
	arg := strings.Join(s.Args().Slice(), "/")
	o := inspect.Options{
		Format: s.String("output"), ManagedFields: s.Bool("show-managed-fields"), Now: time.Now(),
	}
	if o.ManagedFields && o.Format != "yaml" && o.Format != "json" {
		return s.Usage("--show-managed-fields needs -o yaml or -o json")
	}
	if _, _, err := parseSelection(s.Call, arg); err != nil {
		return err
	}
	b, err := openChosenObjects(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	q, err := b.query(arg)
	if err != nil {
		return err
	}
	if q.Namespace == "" && !s.Bool("all-namespaces") {
		q.Namespace = "default"
	}
	s.Bars.Close(true)
	l, err := inspect.Print(ctx, s.Stdout, b.Reader, q, o)
	if err != nil {
		return err
	}
	noteObjectProblems(s.Call, l.Problems, fail.HintOf(l.FirstUnread))
	switch {
	case l.Unread > 0:
		return command.Wanting(fail.HintOf(l.FirstUnread), "%s cannot be read",
			term.Counted(l.Unread, "object", "objects"))
	case l.Printed == 0:
		return b.explainNoMatch(ctx, q)
	}
	return nil
}

// openChosenObjects is openObjects at the restore point that pointFlags name.
func openChosenObjects(ctx context.Context, s *command.Session) (*backupObjects, error) {
	at, err := s.Point(s.String("id"), "to")
	if err != nil {
		return nil, err
	}
	return openObjects(ctx, s, at)
}

// noteObjectProblems prints warnings, and each hint once. The caller prints the final hint.
func noteObjectProblems(c *command.Call, problems inspect.Problems, final string) {
	shown := map[string]bool{"": true, final: true}
	for _, p := range problems {
		if c.Note("warning: %s", p); !shown[p.Hint] {
			c.Note("hint: %s", p.Hint)
		}
		shown[p.Hint] = true
	}
}

// explainNoMatch returns the result of a query without objects. Its hint points to other namespaces, similar
// names or earlier times.
func (b *backupObjects) explainNoMatch(ctx context.Context, q kube.Query) error {
	subject, hint := "objects", "if it was deleted, read an earlier restore point, as in --to-time -1h"
	if len(q.Types) == 1 {
		subject = q.Types[0].String()
	}
	message := fmt.Sprintf("%s %q not found", subject, q.Name)
	if q.Name == "" {
		message, hint = "no "+subject+" found", strings.Replace(hint, "it was", "they were", 1)
	}
	if !q.Selector.Empty() {
		message += " with labels " + q.Selector.String()
	}
	if q.Namespace != "" && (len(q.Types) != 1 || q.Types[0].Namespaced) {
		message += fmt.Sprintf(" in namespace %q", q.Namespace)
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
		hint = fmt.Sprintf("did you mean %.253q? %s", similar, hint)
	case elsewhere && q.Namespace != "":
		hint = "-A finds matches in other namespaces; " + hint
	}
	return command.Wanting(hint, "%s at revision %d", message, b.located.Revision)
}
