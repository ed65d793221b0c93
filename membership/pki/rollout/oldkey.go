package rollout

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/platform"
	"etcd-steward/membership/pki"
)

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
