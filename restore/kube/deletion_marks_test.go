package kube_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/integration/kubetest"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/kube"
)

// The numbers of fields in an object, and in its metadata.
const metadataField, deletionTimeField, gracePeriodField = 1, 9, 10

// unknownFields returns fields of every wire type, with numbers that no type has.
func unknownFields(rng *rand.Rand) (b []byte) {
	for range rng.IntN(4) {
		n := protowire.Number(100 + rng.IntN(5000))
		b = append(b, [][]byte{
			protowire.AppendVarint(protowire.AppendTag(nil, n, protowire.VarintType), rng.Uint64()),
			protowire.AppendFixed32(protowire.AppendTag(nil, n, protowire.Fixed32Type), rng.Uint32()),
			protowire.AppendFixed64(protowire.AppendTag(nil, n, protowire.Fixed64Type), rng.Uint64()),
			bytesField(n, bytes.Repeat([]byte("orphan"), rng.IntN(30))),
		}[rng.IntN(4)]...)
	}
	return b
}

func bytesField(n protowire.Number, data []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), data)
}

// storedClaim has the same unknown fields for the same seed. Outside the metadata, it also has fields with
// the numbers of the marks.
func storedClaim(t *testing.T, seed uint64, meta *metav1.ObjectMeta) []byte {
	rng := rand.New(rand.NewPCG(seed, 0))
	encoded, err := meta.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	message := slices.Concat(unknownFields(rng),
		bytesField(metadataField, slices.Concat(unknownFields(rng), encoded, unknownFields(rng))),
		bytesField(2, bytesField(deletionTimeField, nil)), bytesField(gracePeriodField, nil),
		unknownFields(rng))
	return append(kubetest.Envelope("v1", "PersistentVolumeClaim", message), unknownFields(rng)...)
}

// TestRemoveDeletionMarks: without its marks, a value has exactly the bytes that it would have had without
// the deletion.
func TestRemoveDeletionMarks(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	cascades := [][]string{nil, {"orphan"}, {"foregroundDeletion"}}
	for range 500 {
		seed, now := rng.Uint64(), metav1.Unix(rng.Int64N(1<<32), 0)
		meta := &metav1.ObjectMeta{
			Name: "orphan", UID: "one", Generation: rng.Int64N(3), CreationTimestamp: now,
			Labels:     map[string]string{"later": string(bytes.Repeat([]byte("x"), rng.IntN(130)))},
			Finalizers: append([]string{"kubernetes.io/pvc-protection"}, cascades[rng.IntN(3)]...),
			ManagedFields: []metav1.ManagedFieldsEntry{
				{Manager: "orphan", Time: &now, FieldsV1: metav1.NewFieldsV1(`{"f:metadata":{"f:finalizers":{}}}`)},
			},
		}
		want, earlier := storedClaim(t, seed, meta), slices.Clone(meta.Finalizers)
		meta.DeletionTimestamp, meta.DeletionGracePeriodSeconds = &now, new(int64)
		meta.Finalizers = slices.Compact(append(meta.Finalizers, cascades[rng.IntN(3)]...))
		for _, value := range [][]byte{storedClaim(t, seed, meta), want} {
			if got, err := kube.RemoveDeletionMarks(value, earlier); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%q:\n got %q, %v\nwant %q", value, got, err, want)
			}
		}
	}
}

func TestDeletionMarksNeedProtobuf(t *testing.T) {
	plain, meta := storedClaim(t, 1, &metav1.ObjectMeta{Name: "data"}), bytesField(metadataField, nil)
	for name, value := range map[string][]byte{
		"empty":            nil,
		"JSON":             []byte(`{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}}`),
		"CBOR":             []byte("\xd9\xd9\xf7\xa0"),
		"aescbc":           kubetest.Encrypt("aescbc:one", "/key", plain),
		"aesgcm":           kubetest.Encrypt("aesgcm:one", "/key", plain),
		"secretbox":        kubetest.Encrypt("secretbox:one", "/key", plain),
		"KMS":              append([]byte("k8s:enc:kms:v2:vault:"), plain...),
		"without its mark": plain[4:],
		"truncated":        plain[:len(plain)-1],
		"no metadata":      kubetest.Envelope("v1", "PersistentVolume", nil),
		"metadata twice":   kubetest.Envelope("v1", "PersistentVolume", slices.Concat(meta, meta)),
		"a number":         kubetest.Envelope("v1", "PersistentVolume", []byte("\x08\x00")),
	} {
		if got, err := kube.RemoveDeletionMarks(value, nil); !errors.Is(err, kube.ErrNotPlainProtobuf) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
