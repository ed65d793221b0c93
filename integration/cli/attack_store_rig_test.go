package cli

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/probe"
)

// besieged is a master with stewardd as installed and the documented backup role, and an operator's machine
// with the roles of restores and of the janitor, and with the identity. m1's key is pinned on both. The
// attacker has the backup role and an unpinned key. Only the operator's machine can declare a backup
// verified.
type besieged struct {
	*battle
	master, desk *machines.Machine
	signer       *trust.Signer // m1's
	verifier     *trust.Signer // the operator's machine's
	evil         *repo.Repo    // written with the attacker's credentials
	line         object.Timeline
	real         []object.SnapshotID // oldest first
	hosts        string              // additional pins in trust.hosts
	operators    string              // trust.operators
}

// attackerRole is the role whose credentials the attacker has; "" stands for full access to the bucket.
const attackerRole = "backup"

func newBesieged(t *testing.T) *besieged {
	t.Helper()
	kind := lab.S3Options{Accounts: true, ObjectLock: true}
	return besiege(newFleetWith(t, 2, 1, machines.EtcdOptions{}, kind))
}

// besiege gives the roles to a fleet of two machines, whose store has accounts.
func besiege(f *fleet) *besieged {
	t := f.t
	t.Helper()
	b := &besieged{battle: &battle{fleet: f, before: map[string]string{}}}
	b.master, b.desk = b.n.Machines[0], b.n.Machines[1]
	GiveRoles(t, b.s3, "lab")
	b.signer, b.verifier = giveKey(t, b.master), giveKey(t, b.desk)
	b.credentials(b.master, "credentials", "backup")
	b.credentials(b.desk, "credentials", "restore")
	b.credentials(b.desk, "janitor", "janitor")
	b.desk.WriteFile(t, "/root/identity", b.identity.String()+"\n", 0o600, "")
	dropIn := b.master.ReadFile(t, "/usr/local/share/doc/etcd-steward/10-kubespray.conf")
	b.master.WriteFile(t, "/etc/systemd/system/stewardd.service.d/10-kubespray.conf",
		strings.ReplaceAll(dropIn, "HOSTNAME", b.master.Name), 0o644, "")
	b.evil = b.repoAs(keyOf(t))
	return b
}

// pinRogue pins the attacker's key as that of a third master, m3, and creates an operator key on the
// operator's machine.
func (b *besieged) pinRogue() {
	b.t.Helper()
	path := filepath.Join(b.t.TempDir(), "key")
	operator, err := trust.LoadOrCreateSigner(path)
	if err != nil {
		b.t.Fatal(err)
	}
	key, err := os.ReadFile(path)
	if err != nil {
		b.t.Fatal(err)
	}
	b.desk.WriteFile(b.t, "/root/.config/steward/operator-key", string(key), 0o600, "")
	rogue := keyOf(b.t)
	b.evil = b.repoAs(rogue)
	b.hosts = fmt.Sprintf(`, "m3 %s"`, rogue.Key())
	b.operators = fmt.Sprintf(`, operators: ["op %s"]`, operator.Key())
}

// giveKey installs a machine's signing key.
func giveKey(t *testing.T, m *machines.Machine) *trust.Signer {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	signer, err := trust.LoadOrCreateSigner(path)
	if err != nil {
		t.Fatal(err)
	}
	key, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	m.Script(t, "install -d -o steward -g steward -m 700 /var/lib/steward")
	m.WriteFile(t, "/var/lib/steward/signing-key", string(key), 0o600, "steward")
	return signer
}

// credentials writes an account's keys.
func (b *besieged) credentials(m *machines.Machine, dir, role string) {
	b.t.Helper()
	m.WriteFile(b.t, "/etc/steward/"+dir+"/s3-access-key-id", role+"\n", 0o600, "")
	m.WriteFile(b.t, "/etc/steward/"+dir+"/s3-secret-access-key", role+role+"\n", 0o600, "")
}

// configure writes the configurations of both machines.
func (b *besieged) configure() {
	b.t.Helper()
	tick := time.Now().UTC().Add(-time.Hour) // no backup is due during the test
	text := fmt.Sprintf(`store: %s
s3: {endpoint: %q, ca_file: /etc/steward/s3-ca.pem}
encryption: {recipients: [%s]}
trust: {hosts: ["m1 %s"%s], verifiers: ["m2 %s"]%s}
clusters:
  - name: main
    snapshot: {schedule: "%d %d * * *", jitter: 0s}
    changes: {enabled: true, flush: 1s}
    retention: {last: 2, hourly: 0, daily: 0, weekly: 0, monthly: 0, within: 0s, any_moment: 0s}
`, b.s3.URL(), b.s3.Endpoint, b.identity.Recipient(), b.signer.Key(), b.hosts, b.verifier.Key(), b.operators,
		tick.Minute(), tick.Hour())
	for _, m := range []*machines.Machine{b.master, b.desk} {
		m.WriteFile(b.t, "/etc/steward/steward.yaml", text, 0o640, "")
		m.Must(b.t, "chgrp", "steward", "/etc/steward/steward.yaml")
	}
}

func keyOf(t *testing.T) *trust.Signer {
	t.Helper()
	s, err := trust.LoadOrCreateSigner(filepath.Join(t.TempDir(), "key"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// repoAs opens the repository with the backup role, and signs with key.
func (b *besieged) repoAs(s *trust.Signer) *repo.Repo {
	b.t.Helper()
	st, err := store.Open(b.t.Context(), b.s3.StoreConfigFor(attackerRole, attackerRole+attackerRole))
	if err != nil {
		b.t.Fatal(err)
	}
	r, err := repo.Open(b.t.Context(), st, "main")
	if err != nil {
		b.t.Fatal(err)
	}
	ring := &trust.Ring{}
	ring.AddOwn(trust.Pin{Host: "m1", Key: s.Key()})
	return r.Trusting(&trust.Policy{Ring: ring, Signer: func() (*trust.Signer, error) { return s, nil }})
}

// takeOld makes m1 take a backup dated some days ago.
func (b *besieged) takeOld(days int) {
	b.t.Helper()
	if _, err := b.c.Client(b.t).Put(b.t.Context(), "/old", fmt.Sprint(days)); err != nil {
		b.t.Fatal(err)
	}
	m, err := backup.Create(b.t.Context(), backup.CreateOptions{
		Repo: b.repoAs(b.signer), Host: "m1",
		Cluster: snapshot.Cluster{Access: probe.Access{
			Endpoints: b.c.Endpoints(),
			TLS:       b.c.ClientConfig(b.t).TLS,
		}},
		Spool: snapshot.SpoolOptions{Dir: b.t.TempDir(), Recipients: b.recipients()},
		Now:   func() time.Time { return time.Now().AddDate(0, 0, -days) },
	})
	if err != nil {
		b.t.Fatal(err)
	}
	b.line, b.real = m.Timeline, append(b.real, m.ID)
}

// forge stores a well-formed backup of the attacker, whose data cannot be decrypted, and returns its
// manifest's key.
func (b *besieged) forge(id object.SnapshotID, line object.Timeline, rev object.Revision) string {
	b.t.Helper()
	data := bytes.Repeat([]byte("x"), 400)
	src := sourceOf(data)
	sum := object.SHA256(src.SHA256)
	m := &object.Manifest{
		ID: id, Cluster: "main", Timeline: line,
		Database: object.Database{Revision: rev, Keys: 7, Size: 512, SHA256: sum},
		Source: object.Source{
			EtcdVersion: "3.6.16", MemberID: "1", Quorum: true, RaftTerm: 9,
			Host: "m1",
		},
		Object: object.DataObject{
			Key: object.DataKey(line, rev, id, true), Size: 400, SHA256: sum,
			Recipients: []string{"age1evil"},
			BlockSize:  1 << 20, Blocks: []object.Block{{Size: 200, SHA256: sum}},
		},
	}
	err := b.evil.PutData(b.t.Context(), m, src)
	if err == nil {
		err = b.evil.PutManifest(b.t.Context(), m)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return object.ManifestKey(line, rev, id)
}

// claim stores the result of a verification that never took place, and returns its key.
func (b *besieged) claim(v coord.Verification) string {
	b.t.Helper()
	v.At, v.Host = time.Now(), "m1"
	if err := b.evil.Marks().PutVerification(b.t.Context(), v); err != nil {
		b.t.Fatal(err)
	}
	return "coordination/verified/" + string(v.ID) + ".json"
}

// putAs writes an object with the attacker's role, over an existing one if there is one.
func (b *besieged) putAs(key string, body []byte) string {
	b.t.Helper()
	secret, path := attackerRole+attackerRole, b.s3.Bucket+"/lab/main/"+key
	if code, answer := b.s3.DoAs(attackerRole, secret, "PUT", path, nil, body); code != 200 {
		b.t.Fatalf("PUT %s: %d %s", key, code, answer)
	}
	return key
}

// forgedSegment returns a valid segment with the revisions of a real one, but other values.
func (b *besieged) forgedSegment(s object.Segment) []byte {
	b.t.Helper()
	var obj bytes.Buffer
	w, err := changelog.NewSealWriter(&obj, b.recipients())
	if err != nil {
		b.t.Fatal(err)
	}
	enc, err := changelog.NewEncoder(w, changelog.Header{
		ClusterID: s.Timeline.Cluster, Timeline: s.Timeline, First: s.First, Last: s.Last,
		Events: int64(s.Last - s.First + 1), EtcdVersion: "3.6.16", Host: "m1", Created: time.Now().UTC(),
	})
	if err != nil {
		b.t.Fatal(err)
	}
	for rev := int64(s.First); err == nil && rev <= int64(s.Last); rev++ {
		kv := mvccpb.KeyValue{Key: []byte("/second"), Value: []byte("evil")}
		kv.CreateRevision, kv.ModRevision, kv.Version = rev, rev, 1
		ev := revision.Record{Revision: object.Revision(rev)}
		if ev.Value, err = proto.Marshal(&kv); err == nil {
			err = enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: ev})
		}
	}
	if err = errors.Join(err, enc.Close(), w.Close()); err != nil {
		b.t.Fatal(err)
	}
	return obj.Bytes()
}

// segmentLike stores a forged segment beside the real one.
func (b *besieged) segmentLike(s object.Segment) string {
	b.t.Helper()
	forged := object.Segment{
		Timeline: s.Timeline, First: s.First, Last: s.Last, ID: newID(0),
		Encrypted: true,
	}
	forged.Key = object.SegmentKey(s.Timeline, s.First, s.Last, forged.ID, true)
	if err := b.evil.PutSegment(b.t.Context(), forged, sourceOf(b.forgedSegment(s))); err != nil {
		b.t.Fatal(err)
	}
	return forged.Key
}

func (b *besieged) recipients() []age.Recipient { return []age.Recipient{b.identity.Recipient()} }

func newID(ago time.Duration) object.SnapshotID { return object.NewSnapshotID(time.Now().Add(-ago)) }

// recorded writes a key and waits until one of m1's segments contains it.
func (b *besieged) recorded(key string) object.Segment {
	b.t.Helper()
	resp, err := b.c.Client(b.t).Put(b.t.Context(), key, "written")
	if err != nil {
		b.t.Fatal(err)
	}
	rev, honest := object.Revision(resp.Header.Revision), b.repoAs(b.signer)
	var found object.Segment
	lab.Eventually(b.t, 30*time.Second, "the change is stored", func() error {
		c, err := honest.Catalog(b.t.Context())
		if err != nil {
			return err
		}
		i := slices.IndexFunc(c.Segments, func(s object.Segment) bool {
			return s.First <= rev && rev <= s.Last && honest.JudgeSegment(s).State == trust.Trusted
		})
		if i < 0 {
			return fmt.Errorf("no segment has revision %d: %s", rev, b.master.Journal(b.t, "stewardd"))
		}
		found = c.Segments[i]
		return nil
	})
	return found
}

// types runs a command on a machine with the credentials in a directory, and returns its output.
func (b *besieged) types(m *machines.Machine, dir string, code int, args ...string) string {
	b.t.Helper()
	command := append([]string{"env", "CREDENTIALS_DIRECTORY=/etc/steward/" + dir, "steward"}, args...)
	r := m.Run(b.t.Context(), command...)
	b.t.Logf("%s# steward %s\n%s%s", m.Name, strings.Join(args, " "), r.Stdout, r.Stderr)
	if r.Code != code {
		b.t.Errorf("steward %s: exit code %d, want %d", strings.Join(args, " "), r.Code, code)
	}
	return r.Stdout + r.Stderr
}

func sourceOf(data []byte) store.Source {
	return store.Source{Reader: bytes.NewReader(data), Size: int64(len(data)), SHA256: sha256.Sum256(data)}
}
