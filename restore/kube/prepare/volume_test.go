package prepare

import (
	"fmt"
	"testing"
)

func parseVolume(policy, claimRef, phase string) *apiObject {
	return parseObject("v1 PersistentVolume", fmt.Sprintf(`metadata: {name: v}, status: {phase: %s}, spec: {
		csi: {driver: d, volumeHandle: h}, persistentVolumeReclaimPolicy: %s, claimRef: %s}`,
		phase, policy, claimRef))
}

func TestReserve(t *testing.T) {
	const (
		old, waiting = "{namespace: shop, name: c, uid: old}", "{namespace: shop, name: c}"
		lost         = "metadata: {uid: new}, spec: {volumeName: v}, status: {phase: Lost}"
		foreign      = "volume v belongs to claim c in namespace "
		noWrite      = "no write"
	)
	kept, doomed := parseVolume("Retain", old, "Released"), parseVolume("Delete", old, "Released")
	deleted, replaced := kept.DeepCopy(), parseVolume("Retain", "null", "Available")
	setValue(deleted, "2026-01-01T00:00:00Z", "metadata", "deletionTimestamp")
	setValue(replaced, "other", "spec", "csi", "volumeHandle")
	for _, c := range []struct {
		name, namespace, claim string
		stored, live           *apiObject
		want                   string
	}{
		{"released", "shop", "", kept, kept, "shop/c/"},
		{"available", "shop", "", kept, parseVolume("Retain", "null", "Available"), "shop/c/"},
		{"already reserved", "shop", "", kept, parseVolume("Delete", waiting, "Available"), noWrite},
		{"saved in time", "shop", "", doomed, kept, "shop/c/"},
		{"about to be deleted", "shop", "", kept, doomed, "volume v " + ErrReclaiming.Error()},
		{"recycled", "shop", "", kept, parseVolume("Recycle", old, "Released"), "volume v is being recycled"},
		{"terminating", "shop", "", kept, deleted, "volume v is being deleted"},
		{"name reused", "shop", "", kept, replaced, "volume v now leads to other storage than in the backup"},
		{"deleted but retained", "shop", "", kept, nil, "shop/c/"},
		{
			"deleted with its data", "shop", "", doomed, nil,
			"volume v was deleted with reclaim policy Delete: its data is probably lost",
		},
		{"unknown", "shop", "", nil, nil, "volume v does not exist, and cannot be read from the backup"},
		{
			"released by another claim", "shop", "", kept,
			parseVolume("Retain", "{namespace: bank, name: c, uid: x}", "Released"), foreign + "bank",
		},
		{"lost claim", "shop", lost, kept, nil, "shop/c/new"},
		{
			"claim bound elsewhere", "shop", "spec: {volumeName: w}", kept, kept,
			"the claim is now bound to volume w; its data was on v",
		},
		{"copy of a deleted claim", "copy", "", kept, kept, "copy/c/"},
		{"copy of a bound claim", "copy", "", kept, parseVolume("Retain", old, "Bound"), foreign + "shop"},
		{
			"copy of a waiting claim", "copy", "", kept, parseVolume("Retain", waiting, "Released"),
			foreign + "shop",
		},
	} {
		const kind = "v1 PersistentVolumeClaim"
		volume, err := Claim{
			Want: parseObject(kind, "metadata: {name: c, namespace: "+c.namespace+"}, spec: {volumeName: v}"),
			Live: parseOptional(kind, c.claim), From: "shop", StoredVolume: c.stored, LiveVolume: c.live,
		}.Reserve()
		got := noWrite
		if volume != nil {
			got = Text(volume, "spec.claimRef.namespace") + "/" + Text(volume, "spec.claimRef.name") + "/" +
				Text(volume, "spec.claimRef.uid")
		} else if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestSameStorage(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"csi: {driver: d, volumeHandle: h, fsType: xfs}", "csi: {driver: d, volumeHandle: h}", true},
		{"csi: {driver: d, volumeHandle: h}", "csi: {driver: d, volumeHandle: i}", false},
		{"local: {path: /a}, capacity: {storage: 1}", "local: {path: /a}, claimRef: {name: c}", true},
		{"local: {path: /a}, nodeAffinity: {a: b}", "local: {path: /a}, nodeAffinity: {a: c}", false},
		{"local: {path: /a}", "csi: {driver: d, volumeHandle: h}", false},
		{"nfs: {path: /a}", "nfs: {path: /a}", false},
	} {
		const kind = "v1 PersistentVolume"
		if SameStorage(parseObject(kind, "spec: {"+c.a+"}"), parseObject(kind, "spec: {"+c.b+"}")) != c.same {
			t.Errorf("{%s} and {%s}: want %t", c.a, c.b, c.same)
		}
	}
}

func TestGeneratesClaim(t *testing.T) {
	set := parseObject("apps/v1 StatefulSet",
		"metadata: {name: db}, spec: {volumeClaimTemplates: [{metadata: {name: data}}]}")
	for claim, want := range map[string]bool{
		"data-db-0": true, "data-db-12": true, "data-db-old-0": false, "logs-db-0": false, "0": false,
	} {
		if GeneratesClaim(set, claim) != want {
			t.Errorf("%s: want %t", claim, want)
		}
	}
}
