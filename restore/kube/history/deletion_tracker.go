package history

import (
	"bytes"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/helm"
	"etcd-steward/restore/kube/prepare"
)

// A Part is a piece of history without a gap or a restore.
type Part struct {
	Reader   *kube.Reader
	Timeline object.Timeline
	// Keys are those before the first change. Base is their revision, and Seen their time.
	Base    object.Revision
	Keys    iter.Seq2[revision.KeyValue, error]
	Seen    rebuild.Time
	Changes iter.Seq2[query.Change, error]
	// Deletions that had ended before First are not listed. Last is the revision at which the part ends.
	First, Last object.Revision
}

// A Tracker follows all objects through a history.
type Tracker struct {
	selections []Selection
	list       DeletionList
	part       Part
	parts      int
	inList     map[typeInList]bool

	objects    map[string]*version // by key
	wholeBytes int
	// owners has the latest deletions by UID, those of Services also by key, and olderOwners those before
	// them.
	owners, olderOwners map[string]*Deletion
	// beforeRestore has the deletions that were listed on earlier timelines, by UID.
	beforeRestore map[string]*Deletion
	step          step
	begun         int // deletions so far
	// losses has the latest losses by key, and olderLosses those before them.
	losses, olderLosses map[string]loss
	compared            map[string]bool
	// second is the Tracker of Reread. Only that one has needs and described.
	second    *Tracker
	needs     func(key []byte) bool
	described map[deletionID]*Deletion

	burst     *Burst // the newest
	burstKeys map[string]bool
	// releases are indexed by the namespace of their records, and byMarks by that of their objects.
	releases, byMarks map[kube.Release]*release
	// marked has the keys of the records that say "uninstalling", and edits what was changed meanwhile.
	marked map[string]bool
	edits  map[string]edit
}

// A step is one revision, or a gap. Its objects go at once: an owner can follow its dependents.
type step struct {
	before object.Revision // 0 if it is unknown
	last   object.Revision
	seen   rebuild.Time
	// The keys whose deletion begins, and those that are removed.
	begun, removed []string
}

// NewTracker returns a Tracker that has read nothing.
func NewTracker(selections ...Selection) *Tracker {
	return &Tracker{
		selections: selections,
		losses:     map[string]loss{},
		list:       DeletionList{Matches: make([]Match, len(selections)), Routine: map[string]int{}},
	}
}

// Read follows the next part. An object that has vanished in a gap before it counts as deleted. One that
// has vanished by a restore does not.
func (t *Tracker) Read(p Part) error {
	t.step = step{before: t.part.Last, seen: rebuild.Time{By: p.Seen.By}}
	if t.parts == 0 || p.Timeline != t.part.Timeline {
		t.beginTimeline()
	}
	t.step.last = p.Base
	t.part, t.parts, t.inList = p, t.parts+1, map[typeInList]bool{}
	for kv, err := range p.Keys {
		if err != nil {
			return err
		}
		t.putKey(kv)
	}
	for key, v := range t.objects {
		if v.part != t.parts {
			t.removeKey(key)
		}
	}
	slices.Sort(t.step.begun)
	t.endStep()
	for c, err := range p.Changes {
		if err != nil {
			return err
		}
		if c.Revision-1 != t.step.before {
			t.endStep()
		}
		t.step.before, t.step.last, t.step.seen = c.Revision-1, c.Revision, c.Time
		if c.Deleted {
			t.removeKey(string(c.KeyValue.Key))
		} else if isDefinition(t.putKey(c.KeyValue)) {
			p.Reader.Define(c.KeyValue)
		}
	}
	t.endStep()
	return nil
}

func (t *Tracker) beginTimeline() {
	t.objects, t.wholeBytes, t.step = map[string]*version{}, 0, step{}
	t.owners, t.olderOwners, t.beforeRestore = map[string]*Deletion{}, nil, map[string]*Deletion{}
	t.burst = nil
	t.releases, t.byMarks = map[kube.Release]*release{}, map[kube.Release]*release{}
	t.marked, t.edits = map[string]bool{}, map[string]edit{}
	for _, d := range t.list.Deletions {
		if d.UID != "" {
			t.beforeRestore[d.UID] = d
		}
	}
}

// putKey returns the object that a key holds; zero if it is not followed.
func (t *Tracker) putKey(kv revision.KeyValue) kube.Ref {
	if t.skips(kv.Key) {
		return kube.Ref{}
	}
	o, ok := t.part.Reader.Object(kv)
	if !ok || o.Internal() || o.Is("", "events") {
		return kube.Ref{}
	}
	v := t.objects[o.Key]
	if v == nil {
		v = &version{}
		t.objects[o.Key] = v
	}
	v.part, v.created = t.parts, o.Created
	terminating := t.keepValue(v, o)
	if helm.IsRecord(o.Ref) {
		terminating = t.followRecord(o).IsRemoval() || terminating
	}
	switch {
	case !terminating:
		v.written, v.deletion = o.Revision, nil
		t.followContent(v, o)
	case v.deletion == nil:
		t.step.begun = append(t.step.begun, o.Key)
	}
	return o.Ref
}

func (t *Tracker) removeKey(key string) {
	v := t.objects[key]
	if v == nil {
		return
	}
	if t.step.removed = append(t.step.removed, key); v.deletion == nil {
		t.step.begun = append(t.step.begun, key)
	}
}

func (t *Tracker) endStep() {
	t.beginDeletions(t.step.begun)
	for _, key := range t.step.removed {
		if v := t.objects[key]; v != nil && v.deletion != nil {
			t.listCause(v.deletion.cause())
			t.prolongBurst(v.deletion.cause())
			t.releaseValue(v)
			t.forgetRecord(v.deletion.Object, key)
		}
		delete(t.objects, key)
	}
	t.step.begun, t.step.removed = t.step.begun[:0], t.step.removed[:0]
}

// inWindow reports whether the current step is one that was asked for.
func (t *Tracker) inWindow() bool { return t.step.before > 0 && t.step.before+1 >= t.part.First }

func (t *Tracker) listCause(d *Deletion) {
	if d.listed || !d.selected || !t.inWindow() {
		return
	}
	l := &t.list
	if d.listed, l.Deletions = true, append(l.Deletions, d); len(l.Deletions) > MaxListed {
		l.Deletions, l.Dropped = l.Deletions[1:], l.Dropped+1
	}
}

// Has reports whether an object exists at the end of the parts that were read.
func (t *Tracker) Has(ref kube.Ref) bool { return t.objects[t.part.Reader.Key(ref)] != nil }

// List returns the deletions in the parts that were read.
func (t *Tracker) List() DeletionList {
	if t.second != nil {
		t.adoptContents()
	}
	l := t.list
	// A record that was listed may have become part of its release's deletion.
	l.Deletions = slices.Clone(l.Deletions)
	l.Deletions = slices.DeleteFunc(l.Deletions, func(d *Deletion) bool { return d.parent != nil })
	slices.SortFunc(l.Deletions, func(a, b *Deletion) int { return b.number - a.number })
	for _, d := range l.Deletions {
		d.Lost, d.Replaced = nil, nil
		switch v := t.objects[d.key]; {
		case d.Upgrade != nil:
			d.State = Back // unless its losses say otherwise
		case v == nil:
			d.State = Gone
		case v.deletion != nil:
			d.State = Terminating
		case v.replaces(d):
			d.State = Replaced
		default:
			d.State = Back
		}
		if d.Release != (kube.Release{}) {
			t.judgeUninstall(d)
		}
	}
	l.Recreated = slices.Concat(t.assignLosses(t.olderLosses), t.assignLosses(t.losses), t.assignEdits(),
		t.noteWritesOfRemaining(l.Deletions))
	for _, d := range l.Deletions {
		if d.Upgrade != nil {
			t.judgeUpgrade(d)
		}
		slices.SortFunc(d.Lost, prepare.Compare)
		slices.SortFunc(d.Replaced, prepare.Compare)
	}
	l.Warnings = t.warnOfVolumes(l.Deletions)
	return l
}

// A deletionID names a deletion in any reading of one history.
type deletionID struct {
	key      string
	timeline object.Timeline
	before   object.Revision
}

func (d *Deletion) id() deletionID { return deletionID{d.key, d.Timeline, d.Before} }

// Reread is Compare for a Tracker that has read its history. The second Tracker must read the same parts, of
// which it needs only some keys. List of the first one then includes the comparison.
func (t *Tracker) Reread(keys []string) (second *Tracker, needs func(key []byte) bool) {
	second = NewTracker()
	second.Compare(keys)
	second.described = map[deletionID]*Deletion{}
	second.needs = func(key []byte) bool { // Helm's records tell which edits belong to an uninstall
		return second.compared[string(key)] || bytes.Contains(key, []byte(helm.RecordPrefix))
	}
	t.second, t.compared = second, second.compared
	return second, second.needs
}

func (t *Tracker) skips(key []byte) bool { return t.needs != nil && !t.needs(key) }

// adoptContents takes over the contents that the second reading has found.
func (t *Tracker) adoptContents() {
	adopt := func(d *Deletion) {
		if same := t.second.described[d.id()]; same != nil {
			d.contents, d.earlier = same.contents, same.earlier
		}
	}
	for _, d := range t.list.Deletions {
		adopt(d)
	}
	for key := range t.compared {
		if v, same := t.objects[key], t.second.objects[key]; v != nil && same != nil {
			v.contents = same.contents
		}
		for _, l := range []loss{t.losses[key], t.olderLosses[key]} {
			if l.own != nil {
				adopt(l.own)
			}
		}
		if _, stays := t.second.edits[key]; !stays {
			delete(t.edits, key)
		}
	}
}

// maxWhole bounds the bytes of the values that are kept whole. Further ones are decoded at every change.
const maxWhole = 64 << 20

// maxAnnotation is above the size of Helm's annotations. Others can hold a copy of the whole object.
const maxAnnotation = 200

// Field numbers of runtime.Unknown, of every object's message, and of ObjectMeta.
const (
	fieldRaw      = 2
	fieldMetadata = 1

	fieldGenerateName = 2
	fieldUID          = 5
	fieldDeletionTime = 9
	fieldGracePeriod  = 10
	fieldLabels       = 11
	fieldAnnotations  = 12
	fieldOwners       = 13
)

// A version is what is kept of an object until its deletion, of which etcd records only the key.
type version struct {
	// data is the decrypted value if whole is set, and otherwise a part of its ObjectMeta.
	data             []byte
	whole            bool
	created, written int64
	part             int       // the last one that had the object
	deletion         *Deletion // once it has begun
	contents         *contents // if they are compared
}

// keepValue replaces the data of a version, and reports whether the object is being deleted. Few versions
// are an object's last, so it avoids decoding them.
func (t *Tracker) keepValue(v *version, o *kube.Object) (terminating bool) {
	t.releaseValue(v)
	plain, err := o.Plain()
	if err != nil {
		return false
	}
	fits := t.wholeBytes+len(plain) <= maxWhole && !isDefinition(o.Ref)
	envelope, isProtobuf := bytes.CutPrefix(plain, []byte("k8s\x00"))
	switch {
	case isProtobuf:
		var owned bool
		terminating, owned = v.keepMeta(fieldOf(fieldOf(envelope, fieldRaw), fieldMetadata))
		fits = fits && !owned && needsContent(o.Ref) || o.Is("", "persistentvolumes")
	case !fits || bytes.Contains(plain, []byte("deletionTimestamp")):
		if meta, err := o.Meta(); err == nil {
			encoded, _ := meta.ObjectMeta.Marshal() // it has no field that can fail
			terminating, _ = v.keepMeta(encoded)
		}
	}
	if fits {
		v.data, v.whole = append(v.data[:0], plain...), true
		t.wholeBytes += cap(v.data)
	} else if cap(v.data) > 2*len(v.data) {
		v.data = bytes.Clone(v.data)
	}
	return terminating
}

func (t *Tracker) releaseValue(v *version) {
	if v.whole {
		t.wholeBytes -= cap(v.data)
	}
	v.data, v.whole = v.data[:0], false
}

// needsContent reports whether the metadata of a built-in object cannot explain its deletion.
func needsContent(r kube.Ref) bool {
	return r.Is("", "pods") || r.Is("batch", "jobs") || r.Is("", "endpoints")
}

// keepMeta copies those fields of an ObjectMeta that explain a deletion.
func (v *version) keepMeta(meta []byte) (terminating, owned bool) {
	for len(meta) > 0 {
		field, _, n := protowire.ConsumeField(meta)
		if n < 0 {
			break
		}
		switch field {
		case fieldGenerateName, fieldUID, fieldDeletionTime, fieldGracePeriod, fieldLabels, fieldOwners:
			v.data = append(v.data, meta[:n]...)
		case fieldAnnotations:
			if n <= maxAnnotation && bytes.Contains(meta[:n], []byte(helm.Domain)) {
				v.data = append(v.data, meta[:n]...)
			}
		}
		terminating, owned = terminating || field == fieldDeletionTime, owned || field == fieldOwners
		meta = meta[n:]
	}
	return terminating, owned
}

func fieldOf(message []byte, want protowire.Number) (value []byte) {
	_ = revision.EachField(message, func(field protowire.Number, _ uint64, data []byte) error {
		if field == want {
			value = data
		}
		return nil
	})
	return value
}

// read returns the object, and its metadata as far as they are readable. Only a whole one can be decoded.
func (v *version) read(r *kube.Reader, key string) (*kube.Object, *metav1.ObjectMeta) {
	kv, meta := revision.KeyValue{Key: []byte(key)}, &metav1.ObjectMeta{}
	if v.whole {
		kv.Value = v.data
	} else {
		_ = meta.Unmarshal(v.data) // a damaged object is listed by its key
	}
	o, ok := r.Object(kv)
	if ok && v.whole {
		if all, err := o.Meta(); err == nil {
			meta = &all.ObjectMeta
		}
	}
	return o, meta
}
