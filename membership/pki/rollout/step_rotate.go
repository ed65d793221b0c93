package rollout

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/clients"
)

// trust appends the new CA. The old one stays first, where kubeadm expects the certificate of its ca.key.
func trust(ctx context.Context, j *job) error {
	return loadBundles(ctx, j, restartState{write: func() error {
		return writeBundles(j,
			func(was certificates) certificates { return was.with(j.basis.Authority.Anchor()) })
	}})
}

// distrust removes the CAs of the replaced certificates. Any other CA in a bundle stays.
func distrust(ctx context.Context, j *job) error {
	all, err := j.requestedByAll()
	if err != nil {
		return err
	}
	return loadBundles(ctx, j, restartState{
		write: func() error {
			return writeBundles(j, func(was certificates) certificates {
				kept := slices.DeleteFunc(slices.Clone(was), all.Issuers.hasKeyOf)
				bundle := certificates{j.basis.Authority.Anchor()}.with(kept...)
				for _, ca := range bundle[1:] {
					term.Warn(j.Say, "%s stays trusted; it issued none of the replaced certificates",
						ca.Subject)
				}
				return bundle
			})
		},
		check: func(since time.Time) error { return checkRejected(ctx, j, since) },
	})
}

func restoreBundles(ctx context.Context, j *job) error { return loadBundles(ctx, j, restartState{}) }

// loadBundles changes the CA files, and restarts all that read them only at their start.
func loadBundles(ctx context.Context, j *job, after restartState) (err error) {
	before := restartState{write: func() error { return revertBundles(j) }}
	switch {
	case j.here.etcd != nil && j.Undoing && !slices.Contains(j.record.Restarted, j.Step.Action):
		return nil
	case j.here.etcd != nil:
		err = j.change(ctx, before, after)
	case j.Undoing:
		err = before.write()
	default:
		err = after.write()
	}
	if err == nil {
		err = restartSiblings(ctx, j)
	}
	if err != nil {
		return err
	}
	if err = restartClients(ctx, j); err != nil && !j.Undoing && ctx.Err() == nil {
		j.Say("%v; restoring its previous CA file", err)
		return errors.Join(err, before.write(), restartClients(ctx, j))
	}
	if err != nil || j.Step.Action != ActionDistrust {
		return err
	}
	return retireKeys(j)
}

func restartClients(ctx context.Context, j *job) error {
	for _, w := range j.here.apiServers {
		if err := j.restartAPIServer(ctx, w, unchanged); err != nil {
			return err
		}
	}
	return j.here.control.RestartDaemon(ctx)
}

// reconnect ends the connections from before the swap, which hide whether a client trusts the new CA.
func reconnect(ctx context.Context, j *job) error {
	if err := j.change(ctx, restartState{}, restartState{
		write: unchanged, check: func(since time.Time) error { return checkRejected(ctx, j, since) },
	}); err != nil {
		return err
	}
	return restartSiblings(ctx, j)
}

const (
	// reconnectTime is how long clients get to return to a member, beyond the gate. gRPC backs off.
	reconnectTime = 5 * time.Second
	// noiseTime is how much of the log before a plan is searched for clients that were rejected anyway.
	noiseTime = 10 * time.Minute
)

func rejectedBefore(ctx context.Context, j *job) (all []string) {
	if j.here.etcd == nil || j.basis.Kind != RotateCA && !j.record.Anonymous {
		return nil
	}
	found, err := clients.Rejected(ctx, j.here.Machine, j.here.etcd, time.Now().Add(-noiseTime))
	if err != nil {
		term.Warn(j.Say, "rejected clients will go unnoticed: %v", err)
	}
	for _, r := range found {
		term.Warn(j.Say, "etcd rejects a client already: %s", r)
		all = append(all, r.Addr.String()+" "+r.Reason)
	}
	return all
}

// checkRejected refuses to continue if a handshake has failed over a certificate since a restart.
func checkRejected(ctx context.Context, j *job, since time.Time) error {
	if err := wait.Sleep(ctx, min(j.basis.Observe, reconnectTime)); err != nil {
		return err
	}
	found, err := clients.Rejected(ctx, j.here.Machine, j.here.etcd, since)
	if err != nil {
		term.Warn(j.Say, "cannot check for rejected clients: %v", err)
	}
	var lines []string
	for _, r := range found {
		if r.OverCertificate() && !slices.Contains(j.site.Ignored, r.Addr) &&
			!slices.Contains(j.record.Rejected, r.Addr.String()+" "+r.Reason) {
			lines = append(lines, r.String())
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return fail.Refused(fmt.Errorf("clients cannot connect to %s: %s", j.here.member.Name,
		strings.Join(lines, "; ")),
		hint.F("give them the new files (or pass --ignore-client IP), then: %s", Command(j.plan.Kind)))
}

// oldKeys returns the keys of the old CA that an installer has left beside the CA files.
func (m *machine) oldKeys(r *record) (files []string) {
	for _, bundle := range r.Rewritten {
		at, _ := pki.LocateCA(m.Path(bundle))
		if at.Key == "" || filepath.Dir(at.Key) != filepath.Dir(m.Path(bundle)) {
			continue
		}
		file := path.Join(path.Dir(bundle), filepath.Base(at.Key))
		old, err := pki.LoadCA(m.Path(bundle), pki.KeyOptions{})
		if err == nil && r.Issuers.hasKeyOf(old.Cert) && !pki.HasKey(m.basis.Authority.Cert,
			old.Cert.PublicKey) &&
			!slices.Contains(files, file) {
			files = append(files, file)
		}
	}
	return files
}

// retireKeys renames the old CA's keys, or renames them back. kubeadm fails on a key that does not match the
// CA file, and treats a CA without one as external.
func retireKeys(j *job) error {
	for _, file := range j.record.OldKeys {
		from, to := file, file+".retired-"+j.plan.ID
		if j.Undoing {
			from, to = to, from
		}
		err := platform.RenameNew(unix.AT_FDCWD, j.here.Path(from), j.here.Path(to))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return &fs.PathError{Op: "rename", Path: from, Err: err}
		}
		if err := atomicfile.SyncDir(filepath.Dir(j.here.Path(to))); err != nil {
			return err
		}
		j.Say("renamed %s to %s", from, path.Base(to))
	}
	return nil
}
