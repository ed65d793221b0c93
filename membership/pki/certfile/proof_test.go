package certfile

import (
	"errors"
	"os"
	"path"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
)

// exposedRig has a pair of root in a directory of etcd's user.
func exposedRig(t *testing.T) *rig {
	r := usualRig(t)
	r.pair.UID, r.pair.GID = 0, 0
	ok(t, os.Chown(r.Path(r.pair.Key), 0, 0), os.Chown(path.Dir(r.Path(r.pair.Key)), etcdUser, etcdUser))
	return r
}

func (r *rig) plant(file, text string) error {
	return errors.Join(os.WriteFile(r.Path(file), []byte(text), 0o600), os.Chown(r.Path(file), etcdUser, 0))
}

func (r *rig) prove(vouched bool) (err error) {
	r.pair, err = Prove(r.Machine, r.pair, r.ca.Certificates(), vouched)
	return err
}

func TestPlantedSubjectIsRefused(t *testing.T) {
	r, forged := exposedRig(t), forge.New("root", nil)
	key := r.Path(r.pair.Key)
	ok(t, r.prove(false), os.Rename(key, key+".real"), os.Symlink("server.key.real", key),
		os.Lchown(key, etcdUser, 0))
	refused(t, r.prove(false), "symbolic link")
	ok(t, os.Remove(key), r.plant(r.pair.Key, forged.KeyPEM()))
	refused(t, r.prove(false), "its key does not match")
	ok(t, r.plant(r.pair.Cert, forged.PEM()))
	refused(t, r.prove(false), `"CN=root", but the CA has not signed it`)

	// Neither a person's word nor a missing certificate gives the new key to the owner of the planted one.
	ok(t, r.prove(true))
	r.renew(t, "vouched")
	wantAccess(t, key, 0, 0, 0o600)
	ok(t, os.Remove(r.Path(r.pair.Cert)), r.plant(r.pair.Key, "junk"), r.prove(false))
	r.renew(t, "missing")
	wantAccess(t, key, 0, 0, 0o600)
}

func TestFilesReplacedAfterTheProof(t *testing.T) {
	r, forged := exposedRig(t), forge.New("root", nil)
	ok(t, r.prove(false))
	chain := r.sign("next")
	ok(t, r.plant(r.pair.Key, forged.KeyPEM()), r.plant(r.pair.Cert, forged.PEM()))
	refused(t, Install(t.Context(), r.Machine, r.pair, chain, "next"), "server.key has changed")
	_, err := Request(r.Machine, nil, r.pair, nil, "next")
	refused(t, err, "server.crt has changed")
}

func TestProvenInstallCanBeRepeated(t *testing.T) {
	r := exposedRig(t)
	ok(t, os.Chmod(r.Path(r.pair.Key), 0o640), r.prove(false))
	chain := r.sign("next")
	for range 2 {
		ok(t, Install(t.Context(), r.Machine, r.pair, chain, "next"))
	}
	wantAccess(t, r.Path(r.pair.Key), 0, 0, 0o640)
}

func TestCheckInstallExposesNothing(t *testing.T) {
	r, seen := usualRig(t), false
	chain, dir := r.sign("next"), r.Path("/etc/etcd/pki/.server.crt"+swapSuffix+"/new")
	defer func(was func(string)) { reached = was }(reached)
	reached = func(string) {
		if pair, err := rootdir.KeyPair(dir+"/cert", dir+"/key"); err == nil {
			if seen = true; pki.HasKey(pair.Leaf, chain[0].PublicKey) {
				t.Error("etcd's user can read the signed pair")
			}
		}
	}
	if ok(t, CheckInstall(t.Context(), r.Machine, r.pair, chain, "next")); !seen {
		t.Error("no pair was loaded")
	}
}
