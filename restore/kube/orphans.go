package kube

import (
	"bytes"
	"context"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// FindOrphans calls found for each of them. It finds none in a file that is not of Kubernetes.
func FindOrphans(ctx context.Context, db string, found func(name string)) error {
	return dbfile.Read(db, func(f *dbfile.File) error {
		c := orphanCensus{uids: map[string][]string{}}
		err := eachStoredKey(ctx, f, c.findPrefix)
		if err != nil {
			return err
		}
		c.reader = NewReader(Options{Prefix: c.prefix})
		err = eachStoredKey(ctx, f, c.addDependent)
		if err != nil || len(c.dependents) == 0 {
			return err
		}
		err = eachStoredKey(ctx, f, c.addOwner)
		for _, d := range c.dependents {
			if err == nil && !slices.ContainsFunc(d.owners, c.mayExist) {
				found(d.ref.String())
			}
		}
		return err
	})
}

func eachStoredKey(ctx context.Context, f *dbfile.File, visit func(revision.KeyValue)) error {
	last, _, err := f.Revisions()
	if err != nil {
		return err
	}
	return f.Current(ctx, last, func(_ []byte, r revision.Record) error {
		kv, err := revision.ParseKeyValue(r.Value)
		visit(kv)
		return err
	})
}

// An orphanCensus decodes only what has an owner or the name of one. Decoding all would take longer than a
// salvage.
type orphanCensus struct {
	prefix     string
	reader     *Reader
	dependents []dependent
	// uids has those of the objects that have an owner's name.
	uids map[string][]string
}

type dependent struct {
	ref    Ref
	owners []owner
}

type owner struct{ uid, name string }

// unreadableUID stands for the UID of an object that is encrypted, or cannot be decoded.
const unreadableUID = "?"

func (c *orphanCensus) findPrefix(kv revision.KeyValue) {
	prefix, isSystem := bytes.CutSuffix(kv.Key, []byte("/namespaces/kube-system"))
	if isSystem && (c.prefix == "" || len(prefix) < len(c.prefix)) {
		c.prefix = string(prefix)
	}
}

func (c *orphanCensus) addDependent(kv revision.KeyValue) {
	if !bytes.HasPrefix(kv.Value, []byte("k8s")) && !bytes.Contains(kv.Value, []byte(`"ownerReferences"`)) {
		return
	}
	o, isObject := c.reader.Object(kv)
	if !isObject {
		return
	}
	meta, err := o.Meta()
	if err != nil || len(meta.OwnerReferences) == 0 || meta.DeletionTimestamp != nil {
		return
	}
	d := dependent{ref: o.Ref}
	for _, reference := range meta.OwnerReferences {
		d.owners, c.uids[reference.Name] = append(d.owners, owner{string(reference.UID), reference.Name}), nil
	}
	c.dependents = append(c.dependents, d)
}

func (c *orphanCensus) addOwner(kv revision.KeyValue) {
	name := kv.Key[bytes.LastIndexByte(kv.Key, '/')+1:]
	uids, isNamed := c.uids[string(name)]
	if !isNamed {
		return
	}
	o, isObject := c.reader.Object(kv)
	if !isObject {
		return
	}
	uid := unreadableUID
	meta, err := o.Meta()
	if err == nil {
		uid = string(meta.UID)
	}
	c.uids[o.Name] = append(uids, uid)
}

func (c *orphanCensus) mayExist(o owner) bool {
	return slices.Contains(c.uids[o.name], o.uid) || slices.Contains(c.uids[o.name], unreadableUID)
}
