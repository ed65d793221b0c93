package apply

import (
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/prepare"
)

const retainPatch = `{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}`

// explainRebinding decides on a claim that was created again, and has another volume. That cannot change
// without deleting the claim, so a person gets the steps.
func (p *planner) explainRebinding(ctx context.Context, it *Item) (err error) {
	present := volumes.Ref("", prepare.Text(it.live, "spec.volumeName"))
	why := fmt.Errorf("the claim is now bound to volume %s; its data was on %s", present.Name, volumeOf(it).Name)
	if it.ifMissing && !p.NewVolumes {
		p.keepExisting(it)
		it.Fields = nil
		it.decide(LeftOut, why.Error(), hint.Text{})
		it.addNotes("--new-volumes accepts a volume without that data")
	} else {
		p.forgoVolume(it, why)
	}
	if p.NewVolumes || p.Into != "" {
		return nil
	}
	if it.Steps, err = p.freeOldVolume(ctx, it); err != nil || it.Steps == nil {
		return err
	}
	it.addNotes("to bind the old volume instead, which restarts the claim's pods and deletes no volume:")
	it.Steps = append(it.Steps, p.kubectl("patch", present, "-p", retainPatch),
		p.kubectl("delete", it.Object, "--wait=false"))
	return p.addReleaseSteps(ctx, it, present)
}

// addReleaseSteps adds the commands that let a deleted claim go, and then create it again.
func (p *planner) addReleaseSteps(ctx context.Context, it *Item, present kube.Ref) error {
	users, err := p.podsWith(ctx, it.Object)
	for _, pod := range users {
		it.Steps = append(it.Steps, p.kubectl("delete", pod, "--wait=false"))
	}
	// kubectl can wait forever for a deleted object whose name is taken again at once.
	it.Steps = append(it.Steps,
		p.kubectl("wait", present, "--for", "jsonpath={.status.phase}=Released", "--timeout", "5m"),
		p.Command("apply", it.source))
	return err
}

// freeOldVolume returns the commands that reserve a claim's old volume for the next claim of its name, even
// if a StatefulSet creates that one at once. If there is no such way, it notes why.
func (p *planner) freeOldVolume(ctx context.Context, it *Item) ([]hint.Text, error) {
	ref := volumeOf(it)
	s, err := p.lookUp(ctx, volumes, ref)
	if err != nil {
		return nil, err
	}
	claim := prepare.Claim{Want: it.want, From: it.Object.Namespace, LiveVolume: s.live}
	if spare := p.spare[ref]; spare != nil {
		claim.StoredVolume = spare.stored
	}
	reserve := p.kubectl("patch", ref, "-p", fmt.Sprintf(
		`{"spec":{"claimRef":{"namespace":%q,"name":%q,"uid":null,"resourceVersion":null}}}`,
		it.Object.Namespace, it.Object.Name))
	switch _, unusable := claim.Reserve(); {
	case s.denied:
		it.addNotes("you may not read volume " + ref.Name + ", which may still have the data")
	case errors.Is(unusable, prepare.ErrReclaiming):
		p.warnAbout(it, unusable.Error())
		return []hint.Text{p.kubectl("patch", ref, "-p", retainPatch), reserve}, nil
	case unusable != nil:
		it.addNotes(unusable.Error())
	case s.live == nil:
		return []hint.Text{p.Command("apply", ref)}, nil
	default:
		return []hint.Text{reserve}, nil
	}
	return nil, nil
}

// podsWith returns the pods that keep a claim from going, as far as the user may list them.
func (p *Plan) podsWith(ctx context.Context, claim kube.Ref) (users []kube.Ref, _ error) {
	_, err := p.Client.List(ctx, pods, api.ListOptions{Namespace: claim.Namespace}, func(pod *object) error {
		for _, v := range fieldsOf(pod).Items("spec.volumes") {
			if v.Text("persistentVolumeClaim.claimName") == claim.Name {
				users = append(users, pods.Ref(claim.Namespace, pod.GetName()))
				break
			}
		}
		return nil
	})
	if apierrors.IsForbidden(err) {
		return nil, nil
	}
	return users, err
}
