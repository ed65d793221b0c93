package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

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
