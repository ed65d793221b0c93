package prepare

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// ErrReclaiming is returned for a volume that its provisioner is about to delete.
var ErrReclaiming = errors.New("is released with reclaim policy Delete: its data is about to be deleted")

// A Claim is a PersistentVolumeClaim that was bound, with what has become of it. Absent objects are nil.
type Claim struct {
	Want, Live *apiObject
	// From is the claim's namespace in the backup.
	From                     string
	StoredVolume, LiveVolume *apiObject
}

// Reserve returns the volume as it must be written for the claim to bind it, or nil if no write is needed. It
// fails if the volume's data may be gone, or may belong to another claim.
func (c Claim) Reserve() (volume *apiObject, err error) {
	name, bound := Text(c.Want, "spec.volumeName"), Text(c.Live, "spec.volumeName")
	ref := map[string]any{
		"apiVersion": "v1", "kind": "PersistentVolumeClaim",
		"namespace": c.Want.GetNamespace(), "name": c.Want.GetName(),
	}
	if bound == name { // a Lost claim recovers only by its UID
		ref["uid"] = Text(c.Live, "metadata.uid")
	}
	holder := Text(c.LiveVolume, "spec.claimRef.uid")
	switch {
	case bound != "" && bound != name:
		return nil, fmt.Errorf("the claim is now bound to volume %s; its data was on %s", bound, name)
	case c.Live != nil && holder == string(c.Live.GetUID()):
		return nil, nil
	case c.LiveVolume == nil && c.StoredVolume == nil:
		err = errors.New("does not exist, and cannot be read from the backup")
	case c.LiveVolume == nil:
		volume, err = Clean(c.StoredVolume), CheckRetained(c.StoredVolume)
	case c.LiveVolume.GetDeletionTimestamp() != nil:
		err = errors.New("is being deleted")
	case c.StoredVolume != nil && !hasSameSource(c.StoredVolume, c.LiveVolume):
		err = errors.New("now leads to other storage than in the backup")
	case c.isClaimedFrom(c.Want.GetNamespace()) && holder == "" && Text(c.Live, "status.phase") != "Lost":
		return nil, nil
	default:
		volume, err = Clean(c.LiveVolume), c.checkFree()
	}
	if err != nil {
		return nil, fmt.Errorf("volume %s %w", name, err)
	}
	setValue(volume, ref, "spec", "claimRef")
	return volume, nil
}

func (c Claim) isClaimedFrom(namespace string) bool {
	return Text(c.LiveVolume, "spec.claimRef.namespace") == namespace &&
		Text(c.LiveVolume, "spec.claimRef.name") == c.Want.GetName()
}

// checkFree fails unless the live volume has no claim, or an earlier incarnation of this one.
func (c Claim) checkFree() error {
	volume := c.LiveVolume
	switch {
	case valueAt(volume, "spec", "claimRef") == nil:
		return nil
	case !c.isClaimedFrom(c.Want.GetNamespace()) && (!c.isClaimedFrom(c.From) ||
		!slices.Contains([]string{"Released", "Failed"}, Text(volume, "status.phase")) ||
		Text(volume, "spec.claimRef.uid") == ""):
		return fmt.Errorf("belongs to claim %s in namespace %s", Text(volume, "spec.claimRef.name"),
			Text(volume, "spec.claimRef.namespace"))
	case reclaimPolicy(volume) == "Delete":
		return ErrReclaiming
	case reclaimPolicy(volume) != "Retain":
		return errors.New("is being recycled")
	}
	return nil
}

func reclaimPolicy(volume *apiObject) string {
	return Text(volume, "spec.persistentVolumeReclaimPolicy")
}

// CheckRetained fails unless the data of a stored volume has outlived the object. The error has no subject.
func CheckRetained(volume *apiObject) error {
	if policy := reclaimPolicy(volume); policy != "Retain" {
		return fmt.Errorf("was deleted with reclaim policy %s: its data is probably lost", policy)
	}
	return nil
}

// SameStorage reports whether two volumes lead to the same disk. NFS exports are meant to be shared.
func SameStorage(a, b *apiObject) bool {
	return hasSameSource(a, b) && valueAt(a, "spec", "nfs") == nil
}

func hasSameSource(a, b *apiObject) bool {
	same := func(path ...string) bool { return reflect.DeepEqual(valueAt(a, path...), valueAt(b, path...)) }
	if valueAt(a, "spec", "csi") != nil {
		return same("spec", "csi", "driver") && same("spec", "csi", "volumeHandle")
	}
	spec, _ := valueAt(a, "spec").(map[string]any)
	for name, v := range spec {
		if _, isSource := v.(map[string]any); isSource && name != "capacity" && name != "claimRef" &&
			!same("spec", name) {
			return false
		}
	}
	return true
}

// GeneratesClaim reports whether a StatefulSet creates a claim of this name if it is missing.
func GeneratesClaim(set *apiObject, claim string) bool {
	return slices.ContainsFunc(itemsAt(set, "spec.volumeClaimTemplates"), func(template *apiObject) bool {
		ordinal, ok := strings.CutPrefix(claim, template.GetName()+"-"+set.GetName()+"-")
		_, err := strconv.Atoi(ordinal)
		return ok && err == nil
	})
}
