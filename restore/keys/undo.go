package keys

import (
	"bytes"
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
)

// A PutBackJob is the keys of a range at a restore point, and the cluster that gets them.
type PutBackJob struct {
	KV clientv3.KV
	// Stored returns the keys of the restore point in order.
	Stored kube.Source
	Range  query.Range
	// Selects narrows the range. It may be nil.
	Selects   func(key []byte) bool
	Overwrite bool
	// Prune also deletes the keys that the restore point lacks, in the whole Range.
	Prune bool
	// Compared is the cluster's revision when the work began. What a client has done to a key since then
	// stays.
	Compared int64
	// After is the last key that an earlier run has dealt with, or nil.
	After []byte
}

// KeyList counts keys, and has the first of them.
type KeyList struct {
	Count int      `json:"count"`
	First [][]byte `json:"first,omitempty"`
}

const mostNamed = 1000

func (k *KeyList) add(key []byte) {
	k.Count++
	if len(k.First) < mostNamed {
		k.First = append(k.First, bytes.Clone(key))
	}
}

// An PutBackOutcome says what becomes, or became, of each key of the restore point.
type PutBackOutcome struct {
	Created     KeyList `json:"created"`
	Overwritten KeyList `json:"overwritten"`
	Deleted     KeyList `json:"deleted"`
	Unchanged   int     `json:"unchanged"`
	// Different keys have another value now, and stay as they are.
	Different KeyList `json:"different"`
	// Leased keys had a lease or have one. They belong to a client that renews it.
	Leased KeyList `json:"leased"`
	// Concurrent keys were changed by a client since the work began, and are not as at the restore point.
	Concurrent KeyList `json:"concurrent"`
	// TooLarge keys exceed the cluster's limit for one request.
	TooLarge KeyList `json:"too_large"`
	// ChangedSince are those of the created and overwritten keys that a client has changed afterwards.
	ChangedSince KeyList `json:"changed_since"`
	// Extra keys are in the range, and not in the restore point. They stay.
	Extra KeyList `json:"extra"`
	// Bytes is the size of the keys and values to write.
	Bytes int64 `json:"bytes"`
	// Measured is the cluster's revision that the outcome describes.
	Measured int64 `json:"measured_revision"`
	// Unanswered is set if a request has failed that may have been applied nevertheless.
	Unanswered bool `json:"-"`
}

// Writes counts the keys that are created, overwritten or deleted.
func (o *PutBackOutcome) Writes() int { return o.Created.Count + o.Overwritten.Count + o.Deleted.Count }

// Total counts all keys but the extra ones.
func (o *PutBackOutcome) Total() int {
	return o.Writes() + o.Unchanged + o.Different.Count + o.Leased.Count +
		o.Concurrent.Count + o.TooLarge.Count
}

// A KubernetesError names a key that only an API server should write.
type KubernetesError struct{ Key []byte }

func (e *KubernetesError) Error() string { return fmt.Sprintf("%q is an object of Kubernetes", e.Key) }

// belongsToKubernetes leaves other programs' JSON alone, unless it lies below Kubernetes' default prefix.
func belongsToKubernetes(kv *revision.KeyValue) bool {
	return bytes.HasPrefix(kv.Value, []byte("k8s\x00")) || bytes.HasPrefix(kv.Value, []byte("k8s:enc:")) ||
		bytes.HasPrefix(kv.Key, []byte(kube.DefaultPrefix+"/")) && kube.ResemblesObject(kv.Value)
}

// anyKey returns one of the range, since a user may not be allowed to read others.
func (j *PutBackJob) anyKey() []byte {
	if len(j.Range.Key) == 0 {
		return []byte{0}
	}
	return j.Range.Key
}

// Now returns the cluster's ID and revision.
func (j *PutBackJob) Now(ctx context.Context) (cluster uint64, revision int64, err error) {
	r, err := j.KV.Get(ctx, string(j.anyKey()), clientv3.WithKeysOnly())
	if err != nil {
		return 0, 0, err
	}
	return r.Header.ClusterId, r.Header.Revision, nil
}
