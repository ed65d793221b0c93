package history

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// warnOfVolumes names the volumes whose data the listed deletions have not destroyed yet, but may.
func (t *Tracker) warnOfVolumes(listed []*Deletion) (all []string) {
	isListed := func(ref kube.Ref) bool {
		v := t.objects[t.part.Reader.Key(ref)]
		return v != nil && v.deletion != nil && v.deletion.cause().listed
	}
	for key, v := range t.objects {
		if v.whole && strings.Contains(key, "/persistentvolumes/") {
			o, _ := v.read(t.part.Reader, key)
			all = append(all, converge.Env{}.VolumeWarning(converge.StoredBinding(o), isListed))
			all = append(all, warnOfReleased(o, listed))
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(all, func(w string) bool { return w == "" })
}

// warnOfReleased is about a volume that has outlived its claim only because its provisioner is slow or down.
func warnOfReleased(volume *kube.Object, listed []*Deletion) string {
	decoded, err := volume.Decode()
	if err != nil {
		return ""
	}
	u := kube.Map(decoded.Object)
	claim := kube.Builtin("persistentvolumeclaims").Ref(u.Text("spec.claimRef.namespace"), u.Text("spec.claimRef.name"))
	hasTakenClaim := func(d *Deletion) bool { return d.Object == claim || slices.Contains(d.Lost, claim) }
	if u.Text("status.phase") != "Released" || u.Text("spec.persistentVolumeReclaimPolicy") != "Delete" ||
		!slices.ContainsFunc(listed, hasTakenClaim) {
		return ""
	}
	return term.Clean(fmt.Sprintf("%s is gone. Kubernetes DELETES THE DATA of volume %s, or has done so. "+
		"To keep what is left: %s", claim, volume.Name, converge.Env{}.SetPolicy(volume.Ref, "Retain")))
}
