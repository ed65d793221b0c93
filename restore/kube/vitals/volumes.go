package vitals

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// volumeLinks are the objects that a volume, a claim or an attachment depends on.
type volumeLinks struct {
	volume, node string
	claim        objectName
	claimUID     string
	hosts        []string // a local volume needs one of them
}

func readVolumeLinks(o kube.Map) any {
	l := volumeLinks{
		volume: cmp.Or(o.Text("spec.source.persistentVolumeName"), o.Text("spec.volumeName")),
		node:   o.Text("spec.nodeName"),
	}
	if o.Text("status.phase") == "Bound" {
		l.claim = objectName{o.Text("spec.claimRef.namespace"), o.Text("spec.claimRef.name")}
		l.claimUID = o.Text("spec.claimRef.uid")
	}
	for _, alternative := range o.Items("spec.nodeAffinity.required.nodeSelectorTerms") {
		expressions := alternative.Items("matchExpressions")
		i := slices.IndexFunc(expressions, func(e kube.Map) bool {
			return e.Text("key") == hostnameLabel && e.Text("operator") == "In"
		})
		if i < 0 { // any node can qualify
			l.hosts = nil
			break
		}
		l.hosts = append(l.hosts, expressions[i].Texts("values")...)
	}
	return l
}

func hostnames(in inventory) map[string]bool {
	hosts := map[string]bool{}
	for _, node := range in[typeNodes] {
		hosts[factsOf[nodeFacts](node).hostname] = true
	}
	return hosts
}

// danglingVolume returns a finding if a volume, claim or attachment refers to an object that in lacks.
func (c *cluster) danglingVolume(in inventory, hosts map[string]bool, it *item) *converge.Finding {
	l, ok := it.facts.(volumeLinks)
	if !ok || c.unread[typeNodes] || c.unread[typeVolumes] || c.unread[typeClaims] {
		return nil
	}
	f := converge.Finding{
		Check: converge.CheckVolume, State: converge.Failed, Component: converge.Storage, Object: it.ref,
	}
	verb := "describe"
	switch claim := in[typeClaims][l.claim]; {
	case l.node != "" && in.findItem(typeNodes, "", l.node) == nil:
		f.Reason, verb = "NodeMissing", "delete"
		f.Message = "attached to node " + l.node + ", which does not exist"
		f.Evidence = []string{"deleting the attachment detaches the volume; check that the machine is gone"}
	case l.volume != "" && in.findItem(typeVolumes, "", l.volume) == nil:
		f.Reason, f.Message = "VolumeMissing", "refers to volume "+l.volume+", which does not exist"
	case l.claimUID != "" && (claim == nil || claim.uid != l.claimUID):
		f.Reason = "ClaimMissing"
		f.Message = "bound to claim " + l.claim.namespace + "/" + l.claim.name + ", which was deleted"
	case len(l.hosts) > 0 && !slices.ContainsFunc(l.hosts, func(h string) bool { return hosts[h] }):
		f.Reason = "NodeMissing"
		f.Message = "its data is on node " + strings.Join(l.hosts, " or ") + ", which does not exist"
	default:
		return nil
	}
	f.Next = c.env.Command(verb, it.ref)
	return &f
}
