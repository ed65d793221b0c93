package health

import (
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// keptSorts say what a thing is, and how long it is kept as a way back.
var keptSorts = []struct {
	sort host.KeptSort
	what string
	wait time.Duration
}{
	{host.OldData, "old data of etcd, not encrypted", week},
	{host.UnusedData, "restored data that etcd does not use, not encrypted", week},
	{host.Leftover, "temporary data of a killed command, not encrypted", 0},
	{host.OldSnapshot, "snapshots that are in no configured store", week},
	{host.OldFile, "earlier versions of files", week},
	{host.HeldManifest, "the manifests of held pods", 0},
}

const (
	week = 7 * 24 * time.Hour
	// abandonedAfter tells a leftover from the files of a command that still runs.
	abandonedAfter = 24 * time.Hour
)

// setAside comes after all other checks: it advises no removal unless they have found the cluster sound.
func (j *judge) setAside() {
	obstacle := j.whyKeep()
	for _, s := range keptSorts {
		var lines, due []string
		for _, k := range j.Examined.Kept {
			if k.Sort != s.sort || k.Sort == host.Leftover && j.Now.Sub(k.Since) < abandonedAfter {
				continue
			}
			when, from := "can go now", k.Since.Add(s.wait)
			switch {
			case k.Sort == host.HeldManifest:
				when = "must stay until the pod is released"
			case from.After(j.Now):
				when = "can go after " + from.UTC().Format(time.DateOnly)
			case obstacle != "":
				when = "can go once " + obstacle
			default:
				due = append(due, k.Path)
			}
			lines = append(lines, k.Path+" "+when)
		}
		d := draft{
			Text: "earlier commands have set aside " + s.what, Evidence: strings.Join(lines, "; "),
			Next: hint.Plain("keep it until then"),
		}
		if due != nil {
			d.Next = hint.F("unless you still need it: {rm -r %s}", due)
		}
		if lines != nil {
			j.add(Info, SetAside, 0, d)
		}
	}
}

// whyKeep returns what must hold before anything is removed; "" if it does.
func (j *judge) whyKeep() string {
	b := j.Backup
	switch {
	case j.Examined.MayHavePlan || b == nil || b.Err != nil || b.Upkeep.Plan != nil:
		return "no plan can be unfinished"
	case j.View == nil || len(j.View.Answering()) == 0 ||
		slices.ContainsFunc(j.found, func(f Finding) bool { return f.Severity == Critical }):
		return "the cluster answers, and nothing is critical"
	}
	return ""
}
