package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/vitals"
)

// An OngoingDeletion has begun, and not ended.
type OngoingDeletion struct {
	kube.Ref
	Key string
	// Began is by the API server's clock, in whole seconds.
	Began time.Time
	// Before is the last revision without it; 0 if the history that was read does not reach back so far.
	Before revision.Revision

	seen    int64 // the first revision that is known to have it
	version int64 // etcd's count of the key's changes up to seen
	binding converge.Binding
	// goneClaim is the last state of the claim that a volume was bound to.
	goneClaim            *OngoingDeletion
	isBound, isEphemeral bool
}

// A TerminatingFinder follows changes in their order. Its memory grows with the number of the objects that it
// follows.
type TerminatingFinder struct {
	// Keys may be nil.
	Keys kube.Decrypter
	// Encrypted is why some could not be read.
	Encrypted error
	// SawKubernetes reports that a change was of a key under the API server's default prefix.
	SawKubernetes bool

	byKey map[string]OngoingDeletion // Began is zero for those that stay
	// isPartial is set if only the latest changes were read.
	isPartial bool
	prefix    string
	reader    *kube.Reader
	// lease is the last record of controllersLease.
	lease []byte
	// decoding is the time spent on objects.
	decoding time.Duration
}

// decodePatience bounds the decoding of objects, which may be an attacker's.
const decodePatience = 30 * time.Second

// HasObjects reports whether any namespace, CRD, claim or volume was found.
func (f *TerminatingFinder) HasObjects() bool { return len(f.byKey) > 0 }

// prefixOf returns the API server's prefix, with a closing slash, for the key of a followed object.
func prefixOf(key []byte) ([]byte, bool) {
	dir := key[:bytes.LastIndexByte(key, '/')+1]
	above := dir[:bytes.LastIndexByte(bytes.TrimSuffix(dir, []byte("/")), '/')+1]
	if prefix, ok := bytes.CutSuffix(above, []byte("persistentvolumeclaims/")); ok {
		return prefix, true
	}
	for _, name := range []string{"namespaces/", "persistentvolumes/"} {
		if prefix, ok := bytes.CutSuffix(dir, []byte(name)); ok {
			return prefix, true
		}
	}
	return bytes.CutSuffix(dir, []byte("apiextensions.k8s.io/customresourcedefinitions/"))
}

// ReadFile follows the changes in a db file, from a revision on.
func (f *TerminatingFinder) ReadFile(ctx context.Context, db string, first revision.Revision) error {
	f.isPartial = first > 0
	return dbfile.Read(db, func(file *dbfile.File) error {
		last, _, err := file.Revisions()
		if err != nil {
			return err
		}
		return file.Records(ctx, first, last, false, func(r revision.Record) (bool, error) {
			return true, f.follow(r)
		})
	})
}

func (f *TerminatingFinder) follow(r revision.Record) error {
	key, err := r.Key()
	f.SawKubernetes = f.SawKubernetes || bytes.HasPrefix(key, []byte(kube.DefaultPrefix+"/"))
	if bytes.HasSuffix(key, []byte(controllersLease)) && !r.Tombstone {
		f.lease = append(f.lease[:0], r.Value...)
	}
	prefix, ok := prefixOf(key)
	if err != nil || !ok {
		return err
	}
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil || r.Tombstone {
		f.forget(string(key))
		return err
	}
	began := time.Now()
	was, now := f.byKey[string(key)], f.decode(string(prefix), kv)
	if f.decoding += time.Since(began); f.decoding > decodePatience {
		return fmt.Errorf("decoding the objects takes more than %v", decodePatience)
	}
	switch {
	case !now.Began.IsZero() && now.Began.Equal(was.Began):
		now.Before, now.seen, now.version = was.Before, was.seen, was.version
	case was.version > 0 && was.version+1 == now.version:
		now.Before = r.Revision - 1
	}
	if now.binding.Claim == was.binding.Claim {
		now.goneClaim = was.goneClaim
	}
	if f.byKey == nil {
		f.byKey = map[string]OngoingDeletion{}
	}
	f.byKey[now.Key] = now
	return nil
}

func (f *TerminatingFinder) decode(prefix string, kv revision.KeyValue) OngoingDeletion {
	d := OngoingDeletion{Key: string(kv.Key), seen: kv.ModRevision, version: kv.Version}
	isDefinition := bytes.Contains(kv.Key, []byte("/customresourcedefinitions/"))
	if isDefinition && bytes.HasPrefix(kv.Value, []byte("{")) && !bytes.Contains(kv.Value, []byte(`"deletionTimestamp"`)) {
		return d // the schemas of CRDs have megabytes
	}
	if f.reader == nil || prefix != f.prefix {
		f.prefix, f.reader = prefix, kube.NewReader(kube.Options{Prefix: prefix, Keys: f.Keys})
	}
	o, ok := f.reader.Object(kv)
	if !ok || vitals.IsCanary(o.Ref) {
		return d
	}
	d.readBinding(o)
	if meta, err := o.Meta(); errors.Is(err, kube.ErrEncrypted) {
		f.Encrypted = err
	} else if err == nil && meta.DeletionTimestamp != nil {
		d.Ref, d.Began = o.Ref, meta.DeletionTimestamp.Time
	}
	return d
}

// Found returns the deletions that are under way after the last change, the newest first. A namespace
// stands for its claims.
func (f *TerminatingFinder) Found() (all []OngoingDeletion) {
	for _, d := range f.byKey {
		if !d.Began.IsZero() && f.beside(d, kube.Ref{Resource: "namespaces", Name: d.Namespace}).Began.IsZero() {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b OngoingDeletion) int { return byAge(b, a) })
	return all
}

// beside returns what is known of a namespace, claim or volume in the same cluster as another object.
func (f *TerminatingFinder) beside(d OngoingDeletion, ref kube.Ref) OngoingDeletion {
	prefix, _ := prefixOf([]byte(d.Key))
	return f.byKey[path.Join(string(prefix), ref.Resource, ref.Namespace, ref.Name)]
}

// progressEvery is how many revisions are read between two reports.
const progressEvery = 64

// ReadLog follows the changes between a restore point's snapshot and the point. It downloads no snapshot.
func (f *TerminatingFinder) ReadLog(ctx context.Context, at *point.Located, o backup.ViewOptions) error {
	f.isPartial = true
	if at.Revision <= at.Snapshot.Database.Revision {
		return nil
	}
	base := at.Snapshot.Database.Revision
	size, _ := at.Growth()
	return rebuild.Stream(ctx, rebuild.StreamOptions{
		Segments: rebuild.FromRepo(o.Repo, at.Segments, o.Identities), After: base, Last: at.Revision,
	}, func(r *changelog.Record) error {
		if r.Kind != changelog.KindEvent {
			return nil
		}
		if rev := r.Event.Revision; rev%progressEvery == 0 {
			o.Progress.Report("check", int64(float64(size)*float64(rev-base)/float64(at.Revision-base)), size)
		}
		return f.follow(r.Event)
	})
}

// LocateBefore returns the last restore point before a deletion that is under way at another; nil if the
// repository has none. Where the change log lacks its beginning, that is an earlier snapshot.
func (f *TerminatingFinder) LocateBefore(ctx context.Context, d OngoingDeletion, at point.Point,
	o backup.ViewOptions,
) *point.Located {
	if d.Before == 0 {
		f.findBeginning(ctx, &d, at, o)
	}
	how := point.Options{Identities: o.Identities}
	if at.Revision = d.Before; d.Before > 0 {
		if l, err := point.Locate(ctx, o.Repo, at, how); err == nil {
			return l
		}
	}
	// Without a timeline: the deletion may have begun before an earlier restore.
	before := point.Point{Time: d.Began.Add(-time.Millisecond), OrEarlier: true}
	l, err := point.Locate(ctx, o.Repo, before, how)
	if err != nil || int64(l.Revision) >= d.seen {
		return nil
	}
	return l
}

// clockSlack is how far the clocks of an API server and of the recorder may differ.
const clockSlack = time.Minute

// findBeginning sets d.Before if the change log has the time in which the deletion began.
func (f *TerminatingFinder) findBeginning(ctx context.Context, d *OngoingDeletion, at point.Point,
	o backup.ViewOptions,
) {
	if at.Revision = revision.Revision(d.seen); d.version == 2 { // nothing is created in deletion
		d.Before = at.Revision - 1
		return
	}
	since := point.Point{Time: d.Began.Add(-clockSlack), OrEarlier: true}
	span, err := point.LocateSpan(ctx, o.Repo, since, at, point.Options{Identities: o.Identities})
	if err != nil { // the repository may be younger than that
		since.Time = d.Began
		span, err = point.LocateSpan(ctx, o.Repo, since, at, point.Options{Identities: o.Identities})
	}
	if err != nil || span.Snapshot != nil {
		return
	}
	prefix, _ := prefixOf([]byte(d.Key))
	for c, err := range backup.History(ctx, span, query.Range{Key: []byte(d.Key)}, o) {
		if err == nil && f.decode(string(prefix), c.KeyValue).Began.Equal(d.Began) {
			d.Before = c.Revision - 1
			return
		}
	}
}

// A VolumeLoss is a deletion under way that ends with the data of a volume.
type VolumeLoss struct {
	OngoingDeletion
	// Volume is empty if only the change log was read, and that lacks the volume.
	Volume string
}

func (l VolumeLoss) String() string {
	if l.Volume == "" {
		return term.Clean(fmt.Sprintf("Kubernetes finishes the deletion of %s, which MAY DELETE DATA of volumes", l.Ref))
	}
	return term.Clean(fmt.Sprintf("Kubernetes DELETES THE DATA of volume %s, as it finishes the deletion of %s",
		l.Volume, l.Ref))
}

// Losses returns what the deletions under way destroy, the oldest first. The claim of an ephemeral volume is
// meant to go with its pod. A volume that is deleted alone keeps its data for as long as its claim stays.
func (f *TerminatingFinder) Losses() (all []VolumeLoss) {
	for _, v := range f.byKey {
		if v.binding.Policy == "" || v.binding.Policy == "Retain" {
			continue
		}
		claim := f.beside(v, v.binding.Claim)
		if v.goneClaim != nil && claim.binding.Volume != v.binding.Volume {
			claim = *v.goneClaim
		} else if !v.isBound {
			continue
		}
		if causes := begun(claim, f.beside(v, v.binding.Namespace())); len(causes) > 0 && !claim.isEphemeral {
			all = append(all, VolumeLoss{slices.MinFunc(causes, byAge), v.binding.Volume.Name})
		}
	}
	if f.isPartial {
		for _, d := range f.Found() {
			lacksVolume := d.isBound && !d.isEphemeral && f.beside(d, d.binding.Volume).Key == ""
			if lacksVolume || d.Is("", "namespaces") {
				all = append(all, VolumeLoss{OngoingDeletion: d})
			}
		}
	}
	slices.SortFunc(all, func(a, b VolumeLoss) int {
		return cmp.Or(byAge(a.OngoingDeletion, b.OngoingDeletion), cmp.Compare(b.Volume, a.Volume))
	})
	return all
}

// controllersLease ends the key that the controller manager renews every few seconds.
const controllersLease = "/leases/kube-system/kube-controller-manager"

// ControllersRan returns when the controllers, which finish deletions, last ran; zero if that is unknown.
func (f *TerminatingFinder) ControllersRan() (last time.Time) {
	kv, _ := revision.ParseKeyValue(f.lease) // an empty one is no object
	prefix := strings.TrimSuffix(string(kv.Key), controllersLease)
	if o, ok := kube.NewReader(kube.Options{Prefix: prefix, Keys: f.Keys}).Object(kv); ok {
		if u, err := o.Decode(); err == nil {
			last, _ = time.Parse(time.RFC3339, kube.Map(u.Object).Text("spec.renewTime"))
		}
	}
	return last
}

func begun(all ...OngoingDeletion) []OngoingDeletion {
	return slices.DeleteFunc(all, func(d OngoingDeletion) bool { return d.Began.IsZero() })
}

func byAge(a, b OngoingDeletion) int {
	return cmp.Or(a.Began.Compare(b.Began), cmp.Compare(a.seen, b.seen), cmp.Compare(b.Key, a.Key))
}

// forget removes an object. A claim stays known to its volume, whose data a provisioner deletes only later.
func (f *TerminatingFinder) forget(key string) {
	d := f.byKey[key]
	delete(f.byKey, key)
	if v := f.beside(d, d.binding.Volume); d.isBound && v.binding.Policy != "" && v.binding.Claim == d.binding.Claim {
		v.goneClaim = &d
		f.byKey[v.Key] = v
	}
}

// readBinding reads a claim or a volume, also one that is released.
func (d *OngoingDeletion) readBinding(o *kube.Object) {
	fields := converge.DecodeStorage(o)
	if fields == nil {
		return
	}
	d.isBound = fields.Text("status.phase") == "Bound"
	d.binding = converge.NamedBinding(o.Ref, fields)
	// A StatefulSet can give its claims to their pods too, but puts the pod's name last.
	for _, owner := range fields.Items("metadata.ownerReferences") {
		isPod := owner.Text("kind") == "Pod"
		d.isEphemeral = d.isEphemeral || isPod && strings.HasPrefix(o.Name, owner.Text("name")+"-")
	}
}
