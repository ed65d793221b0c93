package drill

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor"
)

// ProgramOf returns the program that a restore would start for a machine's etcd; "" if the machine has none,
// or only in an image. Without a name, it is that of the first etcd.
func ProgramOf(m *host.Machine, etcd string) string {
	for _, e := range m.Etcds {
		if (etcd == "" || e.Name == etcd) && !e.Container && path.IsAbs(e.Path) {
			return m.Path(e.Path)
		}
	}
	return ""
}

// A trial is the start of the machine's own etcd on the restored data, as before a restore.
type trial struct {
	version string // "" if there was none
	// failure is no verdict on the restore point. That is left to the scratch etcd.
	failure error
}

// tryProgram starts and stops a program on the data directory in dir.
func (r *run) tryProgram(ctx context.Context, program, dir string) (t trial, err error) {
	if program == "" {
		return t, nil
	}
	data := filepath.Join(dir, dataName)
	if t.version, err = fittingVersion(ctx, program, data); err != nil {
		r.Note("this machine's etcd is not tried: %v", err)
		return t, ctx.Err()
	}
	r.beginPhase("trial")
	if _, err := survivor.Boot(ctx, survivor.Options{Programs: []string{program}}, data, "drill"); err != nil {
		if ctx.Err() != nil {
			return t, ctx.Err()
		}
		r.Note("%v", err)
		t.failure = fail.Hint(fmt.Errorf("%s (etcd %s) does not start on the restored data, although the built-in etcd serves them",
			program, t.version), "a restore on this machine would fail too: check its memory and disk, or install a newer etcd")
	}
	return t, renewLog(data)
}

// fittingVersion returns the version of a program, unless a restore would refuse it as too old for the data.
func fittingVersion(ctx context.Context, program, data string) (string, error) {
	_, have, err := control.ProgramVersion(ctx, program)
	if err != nil {
		return "", err
	}
	var raft dbfile.Raft
	if err := dbfile.Read(datadir.DBPath(data), func(f *dbfile.File) (err error) {
		raft, err = f.Raft()
		return err
	}); err != nil {
		return "", err
	}
	if want, err := semver.NewVersion(raft.ClusterVersion); err == nil && have.Minor < want.Minor {
		return "", fmt.Errorf("%s is etcd %s, and the data need %d.%d", program, have, want.Major, want.Minor)
	}
	return have.String(), nil
}

// renewLog replaces the raft state of a directory. The scratch etcd reads every version's database, but not
// every version's log.
func renewLog(data string) error {
	db, aside := datadir.DBPath(data), filepath.Join(data, "db")
	if err := os.Rename(db, aside); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(data, "member")), os.MkdirAll(filepath.Dir(db), 0o700),
		os.Rename(aside, db)); err != nil {
		return err
	}
	const peer = "http://127.0.0.1:1" // nothing listens for peers
	_, err := datadir.Build(datadir.Config{Dir: data, AllowKnownMembers: true, Bootstrap: datadir.Bootstrap{
		Name: "drill", PeerURLs: []string{peer}, InitialCluster: "drill=" + peer, Token: "drill",
	}})
	return err
}
