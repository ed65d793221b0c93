package history

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/helm"
)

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
