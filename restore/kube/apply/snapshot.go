package apply

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/prepare"
)

var (
	snapshots        = builtIn("snapshot.storage.k8s.io", "VolumeSnapshot", true)
	snapshotContents = builtIn("snapshot.storage.k8s.io", "VolumeSnapshotContent", false)
)

func contentOf(snapshot *Item) kube.Ref {
	return snapshotContents.Ref("", prepare.Text(snapshot.stored, "status.boundVolumeSnapshotContentName"))
}

// handleOf returns the name that the storage system has for a content, which may be nil.
func handleOf(content *object) string {
	return cmp.Or(prepare.Text(content, "status.snapshotHandle"), prepare.Text(content, "spec.source.snapshotHandle"))
}

func isRetained(content *object) bool {
	return prepare.Text(content, "spec.deletionPolicy") == "Retain"
}

// setSpec replaces a field of the spec. A malformed object stays so, and the server rejects it.
func setSpec(u *object, field string, value map[string]string) {
	_ = unstructured.SetNestedStringMap(u.Object, value, "spec", field)
}

// importContent makes a content stand for existing data. With a volume as its source, it would order a new
// snapshot. It is always retained, because another content may lead to the same data.
func importContent(content *object, handle string) {
	setSpec(content, "source", map[string]string{"snapshotHandle": handle})
	_ = unstructured.SetNestedField(content.Object, "Retain", "spec", "deletionPolicy") // see setSpec
	prepare.Carry(content, nil, "spec", "volumeSnapshotRef", "uid")
	prepare.Carry(content, nil, "spec", "volumeSnapshotRef", "resourceVersion")
	for _, mark := range []string{"volumesnapshot-being-deleted", "volumesnapshot-being-created"} {
		prepare.Carry(content, nil, "metadata", "annotations", "snapshot.storage.kubernetes.io/"+mark)
	}
}

// adjustContent handles a content that the user has selected. One that exists keeps its binding.
func (p *Plan) adjustContent(it *Item) {
	switch {
	case it.live != nil:
		for _, field := range []string{"source", "volumeSnapshotRef", "deletionPolicy"} {
			prepare.Carry(it.want, it.live, "spec", field)
		}
	case handleOf(it.stored) == "" || !isRetained(it.stored):
		it.decide(LeftOut, "was not retained: its data is probably lost", hint.Text{})
		it.Outcome = Missing
	default:
		importContent(it.want, handleOf(it.stored))
	}
}

// adjustSnapshot binds a snapshot to the data that it had.
func (p *planner) adjustSnapshot(ctx context.Context, it *Item) error {
	ref := contentOf(it)
	if ref.Name == "" {
		return nil
	}
	if it.live != nil {
		if name := prepare.Text(it.live, "spec.source.volumeSnapshotContentName"); name == ref.Name ||
			name == importedContent(it).Name {
			prepare.Carry(it.want, it.live, "spec", "source")
		}
		return nil
	}
	s, err := p.lookUpServed(ctx, snapshotContents, ref)
	if err != nil || s.denied {
		p.extra = append(p.extra, accessTo(ref, "get", "create", "patch")...)
		return err
	}
	var stored *object
	if spare := p.spare[ref]; spare != nil {
		stored = spare.stored
	}
	content := cmp.Or(s.live, stored)
	switch handle := cmp.Or(handleOf(stored), handleOf(content)); {
	case handle == "" || handle != handleOf(content):
		p.forgoContent(it, "its content "+ref.Name+" does not lead to its data")
	case !isRetained(content) && (p.Into == "" || s.live == nil || s.live.GetDeletionTimestamp() != nil):
		p.forgoContent(it, "its content "+ref.Name+" had the deletion policy Delete: its data is probably lost")
	case p.Into != "" || s.live != nil && !canRebind(s.live, it):
		return p.bindContent(ctx, it, importedContent(it), content)
	default:
		return p.bindContent(ctx, it, ref, content)
	}
	return nil
}

// canRebind reports whether the snapshot controller accepts a content for a new incarnation of its snapshot.
// It rejects one that it has provisioned itself, and the source of a content cannot change.
func canRebind(content *object, snapshot *Item) bool {
	return prepare.Text(content, "spec.source.snapshotHandle") != "" && content.GetDeletionTimestamp() == nil &&
		snapshot.Object == snapshots.Ref(prepare.Text(content, "spec.volumeSnapshotRef.namespace"),
			prepare.Text(content, "spec.volumeSnapshotRef.name"))
}

// importedContent names a second content for a snapshot's data. Every run finds the same name.
func importedContent(snapshot *Item) kube.Ref {
	sum := sha256.Sum256([]byte(snapshot.Object.Namespace + "/" + string(snapshot.uid)))
	return snapshotContents.Ref("", fmt.Sprintf("restored-%x", sum[:6]))
}

// bindContent reserves the content ref for a snapshot. If it does not exist, it is made from model.
func (p *planner) bindContent(ctx context.Context, it *Item, ref kube.Ref, model *object) error {
	s, err := p.lookUpServed(ctx, snapshotContents, ref)
	if err != nil {
		return err
	}
	content := p.index[ref]
	if content == nil {
		content = p.addItem(&Item{Object: ref, of: snapshotContents})
	}
	content.Action, content.Outcome, content.ifMissing, content.of.Custom = undecided, "", false, true
	content.want, content.live, content.stored = prepare.Clean(cmp.Or(s.live, model)), s.live, nil
	if s.live == nil {
		content.stored = model
	}
	content.want.SetName(ref.Name)
	content.want.SetAPIVersion(content.of.APIVersion())
	importContent(content.want, handleOf(model))
	setSpec(content.want, "volumeSnapshotRef",
		map[string]string{"namespace": it.Object.Namespace, "name": it.Object.Name})
	content.addNotes("reserved for snapshot " + it.Object.Name + " in namespace " + it.Object.Namespace)
	setSpec(it.want, "source", map[string]string{"volumeSnapshotContentName": ref.Name})
	it.addNotes("is bound to the data of its content " + contentOf(it).Name)
	it.needs = append(it.needs, content)
	return nil
}

// forgoContent decides on a snapshot that cannot have its data.
func (p *Plan) forgoContent(it *Item, why string) {
	if p.warnAbout(it, why); p.NewVolumes {
		it.addNotes("is a new snapshot, without its former data")
		return
	}
	it.decide(LeftOut, why, hint.F("{%s --new-volumes}", p.Command("apply", it.source)))
	it.Outcome = Missing
}
