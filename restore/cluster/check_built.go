package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/datadir"
)

// ErrUndecryptable is returned for restored objects that an API server cannot decrypt.
var ErrUndecryptable = errors.New("would be unreadable")

// maxUnreadable bounds the memory for objects that cannot be decrypted.
const maxUnreadable = 100_000

// checkSecrets refuses data that the API server of this machine cannot decrypt, as after a key was retired.
// Otherwise that would show once a rollback is no longer possible.
func checkSecrets(ctx context.Context, j *job, dataDir string) error {
	if j.whole.IgnoreSecrets || len(j.machine.Part("kube-apiserver")) == 0 {
		return nil
	}
	keys, err := kit.EncryptionOn(j.machine)
	if err != nil {
		term.Warn(j.Say, "cannot check that the API server can decrypt the data: %v", err)
		return nil
	}
	prefix, unreadable := []byte(objectPrefix(j.machine)), map[string]error{}
	err = dbfile.Read(datadir.DBPath(dataDir), func(f *dbfile.File) error {
		return f.Records(ctx, 0, j.basis.NewRevision, false, func(r revision.Record) (bool, error) {
			kv, err := revision.ParseKeyValue(r.Value)
			if err != nil || !bytes.HasPrefix(kv.Key, prefix) {
				return true, err
			}
			if why := keys.Decrypt(kv.Key, kv.Value); why == nil { // only the last value of a key counts
				delete(unreadable, string(kv.Key))
			} else if len(unreadable) < maxUnreadable {
				unreadable[string(kv.Key)] = why
			}
			return true, nil
		})
	})
	if err != nil || len(unreadable) == 0 {
		return err
	}
	first := slices.Min(slices.Collect(maps.Keys(unreadable)))
	advice := hint.F("add the key to its EncryptionConfiguration, and run the same command again; the node kit of that time has it: {steward backup kit --list}, then {steward restore kit --host HOST --id ID --to DIR}")
	switch {
	case j.Plan.ID == "":
		advice = hint.F("%s; to do without, add --skip-check secrets", advice)
	case !j.isLate(j.Step.Party):
		advice = hint.F("%s; to do without: {steward restore rollback}, and plan again with --skip-check secrets", advice)
	}
	return fail.Refused(fmt.Errorf("%s %w: %.400s", term.Counted(len(unreadable), "object", "objects"),
		ErrUndecryptable, unreadable[first].Error()), advice)
}

// checkLogin refuses data that the first machine could not verify, as after a change of steward's password.
// Otherwise that would show once all members are replaced.
func checkLogin(j *job, dataDir string) error {
	if j.Step.Party != j.whole.Parties()[0] {
		return nil
	}
	err := datadir.CheckLogin(dataDir, loginOf(j.site.Access))
	p := probe.SecondPasswordIn(j.site.Access.DialOptions)
	if p != nil && errors.Is(err, datadir.ErrLogin) {
		if second, unreadable := p.Read(); unreadable == nil {
			err = datadir.CheckLogin(dataDir, datadir.Login{User: j.site.Access.Username, Password: second})
		}
	}
	if !errors.Is(err, datadir.ErrLogin) {
		return err
	}
	advice := hint.F("pass a user of that time with the role root: --user NAME --password-file FILE; stewardd will need it too")
	if j.Plan.ID != "" {
		advice = hint.F("%s; or: {steward restore rollback}", advice)
	}
	return fail.Refused(err, advice)
}

// loginOf follows etcd, which looks at the certificate only if there is no password.
func loginOf(a probe.Access) datadir.Login {
	if a.Username != "" || a.TLS == nil {
		return datadir.Login{User: a.Username, Password: a.Password}
	}
	own := &tls.Certificate{}
	if len(a.TLS.Certificates) > 0 {
		own = &a.TLS.Certificates[0]
	}
	if a.TLS.GetClientCertificate != nil {
		own, _ = a.TLS.GetClientCertificate(&tls.CertificateRequestInfo{}) // etcd would see no user either
	}
	if own == nil || len(own.Certificate) == 0 {
		return datadir.Login{}
	}
	leaf, err := x509.ParseCertificate(own.Certificate[0])
	if err != nil {
		return datadir.Login{}
	}
	return datadir.Login{User: leaf.Subject.CommonName, Certified: true}
}
