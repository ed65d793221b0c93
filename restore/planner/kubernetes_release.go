package planner

import (
	"context"
	"path"
	"regexp"
	"strings"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/restore/kube"
)

// apiServerImage matches the image of an API server. Its group is the release of Kubernetes.
var apiServerImage = regexp.MustCompile(`(?:^|/)kube-apiserver(?:-a[mr][dm]64)?:v?(\d+\.\d+\.\d+)`)

// releasesOfPod returns the release of Kubernetes that a pod runs. Other pods than API servers have none.
func releasesOfPod(pod kube.Map) (all []string) {
	for _, container := range pod.Items("spec.containers") {
		if found := apiServerImage.FindStringSubmatch(container.Text("image")); found != nil {
			all = append(all, found[1])
		}
	}
	return all
}

func releasesOfManifest(text []byte) []string {
	var pod map[string]any
	_ = conf.DecodeYAML(text, &pod) // another file leaves the release unknown
	return releasesOfPod(pod)
}

func releasesOfKit(k *kit.Kit) (all []string) {
	for _, e := range k.Entries {
		if path.Dir(e.Path) == k.Manifests {
			all = append(all, releasesOfManifest(e.Data)...)
		}
	}
	return all
}

func releasesOfMachine(m *host.Machine) (all []string) {
	for _, w := range m.Part("kube-apiserver") {
		text, _ := m.Tree().Read(w.File()) // an unreadable file leaves the release unknown
		all = append(all, releasesOfManifest(text)...)
	}
	return all
}

// compareRelease warns if no API server of the restore point had the release of this master's manifest.
// The kit of that time, which may be nil, stands in for a database that names no release.
func (r *Restoration) compareRelease(ctx context.Context, ofThatTime *kit.Kit) {
	own, wanted := releasesOfMachine(r.site.Machine), r.releases
	if len(wanted) == 0 && ofThatTime != nil {
		wanted = releasesOfKit(ofThatTime)
	}
	if !differ(own, wanted) {
		return
	}
	way := hint.Plain("No node kit of that release was found for " + r.Hostname)
	out, _ := r.kitOfPoint(ctx, func(k *kit.Kit) bool {
		has := releasesOfKit(k)
		return len(has) > 0 && !differ(has, wanted)
	})
	if out != nil {
		way = hint.F("On %s: {steward restore kit --set-aside %s}", r.Hostname, out.args)
	}
	r.warn("THIS POINT IS FROM KUBERNETES %s, but %s has the manifests of %s, which a restore keeps. To return "+
		"to that release, first give each master the kubelet and the node kit of that time. %s",
		strings.Join(wanted, " and "), r.Hostname, own[0], way)
}
