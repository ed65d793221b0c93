package kubecmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/scratch"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/heaplimit"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

func kubeDiffCommand() *cli.Command {
	return &cli.Command{
		Name:      "diff",
		Usage:     "compare the objects of two restore points, or with the live cluster",
		ArgsUsage: "A B [TYPE[/NAME]]",
		Description: `A and B are each a revision, a time, the ID of a backup, "newest" (the newest recorded revision) or "live".
Prints a summary by namespace and kind, then each object that was added, removed, changed or moved (same name, new UID) from A to B.
Without TYPE, all namespaces are compared. With TYPE, the namespace is "default" unless you pass -n or -A.
"live" is read through the API server, or from etcd with --direct or if no kubeconfig exists. Nothing is restored.

   steward kube diff -15m live
   steward kube diff "yesterday 18:00" newest -n shop
   steward kube diff 41200 41950 deploy/web -n shop --status

Exits with 0 if nothing differs, with 3 if something does, and with 1 if a type could not be listed.`,
		Flags: slices.Concat(selectFlags(), fieldFlags(), []cli.Flag{
			command.BoolFlag("events", "also compare events"), command.BoolFlag("leases", "also compare leases"),
			command.BoolFlag("summary", "print only the summary"),
			command.BoolFlag("direct", "read the live objects from etcd, not through the API server"),
			command.TextFlag("timeline", "`TIMELINE` of the revisions and times, if several have them"),
			command.TextFlag("from-timeline", "`TIMELINE` of A, if it is not that of B"), command.WithoutFlag(),
		}, APIFlags(), ObjectFlags()),
		Action: command.Restoring(kubeDiff),
	}
}

// fieldFlags choose which fields of objects are compared and shown.
func fieldFlags() []cli.Flag {
	return []cli.Flag{
		command.BoolFlag("status", "also compare the status"),
		command.BoolFlag("metadata", "also compare managedFields, resourceVersion, generation and the like"),
		command.BoolFlag("show-secrets", "print the values of Secrets"),
	}
}

func fieldOptions(c *command.Call) diff.Options {
	return diff.Options{
		Status: c.Bool("status"), Metadata: c.Bool("metadata"), Secrets: c.Bool("show-secrets"),
	}
}

func kubeDiff(ctx context.Context, s *command.Session) (err error) {
	heaplimit.Set(2 * command.StreamMemory)
	d := &ObjectSides{}
	defer func() { err = errors.Join(err, d.Close()) }()
	if _, _, err := parseSelection(s.Call, s.Args().Get(2)); err != nil {
		return err
	}
	if err := d.openArguments(ctx, s); err != nil {
		return err
	}
	c := &diff.Comparison{Options: fieldOptions(s.Call), Events: s.Bool("events"), Leases: s.Bool("leases")}
	if c.Query, err = d.resolveQuery(ctx, s.Args().Get(2)); err != nil {
		return err
	}
	// The summary comes first, so the objects wait in a file.
	spool, err := scratch.New(d.Repo.View.Scratch, 0)
	if err != nil {
		return err
	}
	defer spool.Remove(&err)
	if err := os.Remove(spool.File.Name()); err != nil { // it must not survive `| head`
		return err
	}
	w := bufio.NewWriter(spool.File)
	c.Each = objectWriter(s.Call, w)
	if err := d.CompareSides(ctx, c); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	found := c.Summary()
	if err := d.printDifferences(ctx, found, io.NewSectionReader(spool.File, 0, math.MaxInt64)); err != nil {
		return err
	}
	return diffVerdict(s.Call, c.Query, found)
}

// objectWriter returns a function that writes the lines of an object in the format that the flags choose.
func objectWriter(c *command.Call, w io.Writer) func(*diff.Object) error {
	wide := c.Page().Wide
	switch {
	case c.Bool("summary"):
		return func(*diff.Object) error { return nil }
	case c.JSON():
		return func(o *diff.Object) error { return json.NewEncoder(w).Encode(o) }
	}
	gap := "\n"
	return func(o *diff.Object) error {
		_, err := io.WriteString(w, gap+o.Title()+"\n"+o.Details(wide))
		gap = ""
		return err
	}
}

// printDifferences prints the summary, and then the lines of objectWriter.
func (d *ObjectSides) printDifferences(ctx context.Context, found *diff.Summary, objects io.Reader) error {
	c := d.Repo.call
	if !c.JSON() && len(found.Groups) > 0 {
		if err := c.PrintTo(c.Stdout, func(p *term.Page) { p.Table(diff.Table(found.Groups)) }); err != nil {
			return err
		}
	}
	head := struct {
		From    any           `json:"from"`
		To      any           `json:"to"`
		Summary *diff.Summary `json:"summary"`
	}{d.From, d.To, found}
	if d.liveFirst {
		head.From, head.To = head.To, head.From
	}
	out := keyscmd.NewStream(c, head, "objects", func(line []byte) string { return string(line) },
		func(line []byte) any { return json.RawMessage(line) })
	for lines := bufio.NewReader(objects); ctx.Err() == nil; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return out.End(keyscmd.Counted{found.Total.Sum()})
		}
		if err == nil {
			err = out.Add(line)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// diffVerdict returns nil only if everything was compared and nothing differs.
func diffVerdict(c *command.Call, q kube.Query, found *diff.Summary) error {
	where := ""
	if q.Namespace != "" && (len(q.Types) == 0 || slices.ContainsFunc(q.Types,
		func(t kube.Type) bool { return t.Namespaced })) {
		where = " in namespace " + q.Namespace
	}
	unreadable := found.Total.Unreadable
	differ := term.Counted(found.Total.Sum()-unreadable, "object differs", "objects differ") + where
	switch {
	case len(found.Gaps) > 0:
		for _, gap := range found.Gaps {
			if gap.Denied {
				gap.Reason = "permission denied: " + gap.String()
			}
			c.Note("not compared: %s", gap.Reason)
		}
		hint := "add --direct to read from etcd, or: " + fail.HintOf(found.Gaps[0].Err)
		return fail.New(fail.Failed, fmt.Errorf("%s, and %s could not be listed", differ,
			term.Counted(len(found.Gaps), "type", "types")), strings.TrimSuffix(hint, ", or: "))
	case unreadable > 0:
		return command.Wanting("pass --encryption-config FILE for a missing key, or --direct for an unserved type",
			"%s, and %d cannot be compared", differ, unreadable)
	case found.Total.Sum() > 0:
		return command.Wanting("`steward kube history TYPE/NAME -n NAMESPACE` shows who changed an object and when",
			"%s", differ)
	case found.Compared == 0 && q.Name != "":
		return fail.New(fail.Failed, fmt.Errorf("%s not found%s on either side", c.Args().Get(2), where),
			"check the name, or pass -A to search all namespaces")
	}
	c.Note("no differences among %s%s", term.Counted(found.Compared, "object", "objects"), where)
	return nil
}
