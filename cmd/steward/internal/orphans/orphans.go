// Package orphans finds the objects of a db file that Kubernetes' garbage collector will delete, because all
// their owners are missing.
package orphans

import (
	"bytes"
	"context"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
)

// Find calls found for each of them. It finds none in a file that is not of Kubernetes.
func Find(ctx context.Context, db string, found func(name string)) error {
	return dbfile.Read(db, func(f *dbfile.File) error {
		last, _, err := f.Revisions()
		if err != nil {
			return err
		}
		var o kube.Options
		err = f.Current(ctx, last, func(key []byte, _ revision.Record) error {
			prefix, isSystem := bytes.CutSuffix(key, []byte("/namespaces/kube-system"))
			if isSystem && (o.Prefix == "" || len(prefix) < len(o.Prefix)) {
				o.Prefix = string(prefix)
			}
			return nil
		})
		if err != nil {
			return err
		}
		c := census{reader: kube.NewReader(o), exists: map[string]bool{}, unread: map[string]bool{}}
		err = f.Current(ctx, last, c.add)
		for _, d := range c.dependents {
			if err == nil && !slices.ContainsFunc(d.owners, c.mayExist) {
				found(d.ref.String())
			}
		}
		return err
	})
}

type census struct {
	reader     *kube.Reader
	exists     map[string]bool // by UID
	unread     map[string]bool // the names of objects that are encrypted, or cannot be decoded
	dependents []dependent
}

type dependent struct {
	ref    kube.Ref
	owners []owner
}

type owner struct{ uid, name string }

func (c *census) add(_ []byte, r revision.Record) error {
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil {
		return err
	}
	o, isObject := c.reader.Object(kv)
	if !isObject {
		return nil
	}
	meta, err := o.Meta()
	if err != nil {
		c.unread[o.Name] = true
		return nil //nolint:nilerr // it may be an owner
	}
	c.exists[string(meta.UID)] = true
	d := dependent{ref: o.Ref}
	for _, reference := range meta.OwnerReferences {
		d.owners = append(d.owners, owner{string(reference.UID), reference.Name})
	}
	if len(d.owners) > 0 && meta.DeletionTimestamp == nil {
		c.dependents = append(c.dependents, d)
	}
	return nil
}

func (c *census) mayExist(o owner) bool { return c.exists[o.uid] || c.unread[o.name] }
