package sim

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/rekey"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lives"
	"etcd-steward/integration/sim/memstore"
	"etcd-steward/internal/fail"
)

// openRepo opens a repository as a new process does. Its requests take no time, so no daemon runs meanwhile.
// With a damaged identity, it returns an error too, and commands that only read continue.
func (s *site) openRepo(b *memstore.Bucket, on lives.Machine, caretaker bool) (*repo.Repo, error) {
	signer := s.stranger
	if on == lives.Master {
		signer = s.masters[0].signer
	}
	r, err := repo.Open(s.ctx, b.Direct(), clusterName)
	if r == nil {
		check(err)
	}
	return r.Trusting(s.policyOf(string(on), signer, caretaker)), err
}

func (s *site) scratchDir() string { return filepath.Join(s.w.Dir, "scratch") }

func outcomeOf(err error) lives.Outcome {
	if err == nil {
		return lives.Outcome{}
	}
	return lives.Outcome{Exit: int(fail.ExitCode(err)), Said: fmt.Sprint(err, "; ", fail.AdviceOf(err).String())}
}

// defaultRetention is that of docs/reference/configuration.md.
var defaultRetention = retention.Policy{
	Last: 4, Hourly: 24, Daily: 7, Weekly: 4, Monthly: 12, AnyMoment: lives.AnyMoment,
}

// Type knows the subcommands of `steward backup` that events and hints use.
func (s *site) Type(args ...string) lives.Outcome {
	defer s.yield()
	from, to, last, host := s.w.bucket, s.second, args[len(args)-1], s.console.host.name
	if slices.Contains(args, "--store") {
		from, to = to, from
	}
	r, err := s.openRepo(from, lives.Master, args[1] != "compact")
	needsIdentity := args[1] == "compact" || args[1] == "prune" || slices.Contains(args, "--from-file")
	switch name := args[1]; {
	case err != nil && needsIdentity:
	case slices.Contains(args, "--from-file"):
		_, err = backup.Import(s.ctx, backup.ImportOptions{
			Repo: r, File: last, Recipients: s.recipients, Scratch: s.scratchDir(), Host: host,
		})
	case name == "create":
		o := s.createOptions(s.console, r)
		o.Adopt = slices.Contains(args, "--adopt")
		_, err = backup.Create(s.ctx, o)
	case name == "compact":
		_, err = backup.Compact(s.ctx, backup.CompactOptions{
			Repo: r, Identities: s.identities, Recipients: s.recipients, Scratch: s.scratchDir(), Host: host,
		})
	case name == "prune":
		o := backup.PruneOptions{Repo: r, Policy: defaultRetention, Host: host}
		if slices.Contains(args, "--keep-last") {
			o.Policy = retention.Policy{Last: must(strconv.Atoi(last)), AnyMoment: lives.AnyMoment}
			o.AllowLarge = true
		}
		_, err = backup.Prune(s.ctx, o)
		err = errors.Join(err, retention.PrunePlansOf(r).Expire(s.ctx, time.Now()))
	case name == "verify":
		newest, _ := strconv.Atoi(last) // 0 without --last
		err = s.verifyBackups(r, slices.Contains(args, "--all"), newest)
	case name == "copy":
		target, _ := s.openRepo(to, lives.Master, true)
		_, err = backup.Copy(s.ctx, backup.CopyOptions{From: r, To: target})
	case name == "list":
		_, err = backup.List(s.ctx, backup.ListOptions{Repo: r})
	default:
		panic(fmt.Sprint("not simulated: ", args))
	}
	return outcomeOf(err)
}

func (s *site) verifyBackups(r *repo.Repo, all bool, newest int) error {
	report, err := verify.Run(s.ctx, verify.Options{
		Repo: r, All: all, Last: newest, Identities: s.identities, Scratch: s.scratchDir(),
		Host: s.console.host.name,
	})
	if err == nil && !report.OK {
		return fmt.Errorf("damaged: %v, unreadable: %v", report.Problems(), report.Unreadable())
	}
	return err
}

func (s *site) Rekey() lives.Outcome {
	s.addIdentity()
	s.Reload()
	s.next = s.newBucket()
	return outcomeOf(s.rekeyFrom(s.w.bucket))
}

func (s *site) Move() lives.Outcome {
	old := s.w.bucket
	s.w.bucket, s.second = s.next, s.newBucket()
	s.Reload()
	return outcomeOf(s.rekeyFrom(old))
}

func (s *site) rekeyFrom(b *memstore.Bucket) error {
	defer s.yield()
	from, errFrom := s.openRepo(b, lives.Master, false)
	to, errTo := s.openRepo(s.next, lives.Master, false)
	if err := errors.Join(errFrom, errTo); err != nil {
		return err
	}
	res, err := rekey.Run(s.ctx, rekey.Options{
		From: from, To: to, Identities: s.identities, Recipients: s.recipients, Scratch: s.scratchDir(),
	})
	if err == nil && len(res.Problems) > 0 {
		return fmt.Errorf("left out: %v", res.Problems)
	}
	return err
}

func (s *site) Windows() (all []lives.Window) {
	r, _ := s.openRepo(s.w.bucket, lives.Master, false)
	l, err := backup.List(s.ctx, backup.ListOptions{Repo: r})
	if err != nil {
		return nil
	}
	for _, w := range l.AnyMoment.Windows {
		all = append(all, lives.Window{Timeline: w.Timeline.String(), From: int64(w.From), To: int64(w.To)})
	}
	return all
}

func (s *site) Alarms() []lives.Alarm {
	defer s.yield()
	all, verified := s.daemonAlarms(), s.Type("backup", "verify")
	if verified.Exit != 0 {
		all = append(all, lives.Alarm{Kind: "verification", Text: verified.Said})
	}
	r, _ := s.openRepo(s.w.bucket, lives.Master, false)
	found, err := s.judge(s.ctx, r, s.console.cluster().Access)
	if err != nil {
		all = append(all, lives.Alarm{Kind: "health", Text: err.Error()})
	}
	return append(all, found...)
}
