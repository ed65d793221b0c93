package verify

import (
	"net"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// configMaps are those in which kubeadm writes the address of the API.
var configMaps = []kube.Ref{
	{Resource: "configmaps", Namespace: "kube-public", Name: "cluster-info"},
	{Resource: "configmaps", Namespace: "kube-system", Name: "kubeadm-config"},
	{Resource: "configmaps", Namespace: "kube-system", Name: "kube-proxy"},
}

// endpointForm matches the settings that name the API. Its last group is the host.
var endpointForm = regexp.MustCompile(`(server: https://|controlPlaneEndpoint: )(\[[0-9A-Fa-f:.]+\]|[\w.-]+)`)

// An endpoint is a host of the API before and after the move, as a URL spells it.
type endpoint struct{ old, successor string }

// addConfigMap reports whether a ConfigMap has an old endpoint.
func (s *MovedSite) addConfigMap(o kube.Map) (outdated bool) {
	data, _, _ := unstructured.NestedStringMap(o, "data")
	for _, text := range data {
		for _, found := range endpointForm.FindAllStringSubmatch(text, -1) {
			e := endpoint{old: found[2], successor: s.successorOf(found[2])}
			if e.successor == "" {
				continue
			}
			outdated = true
			if !slices.Contains(s.endpoints, e) {
				s.endpoints = append(s.endpoints, e)
			}
		}
	}
	return outdated
}

// successorOf returns "" for a host that stays. One that was left out is followed by the API in use.
func (s *MovedSite) successorOf(host string) string {
	host = strings.ToLower(strings.Trim(host, "[]"))
	ip := net.ParseIP(host)
	if ip != nil {
		host = ip.String()
	}
	to, gone := s.successors[host]
	if gone && to == "" {
		to = s.inUse
	}
	if strings.Contains(to, ":") {
		return "[" + to + "]"
	}
	return to
}

// sedScript replaces the old endpoints. A host counts only where a URL or the setting begins, since it can be
// a word such as "master".
func (s *MovedSite) sedScript() string {
	var script []string
	for _, e := range s.endpoints {
		script = append(script,
			`s#(//|Endpoint: )`+regexp.QuoteMeta(e.old)+`([^a-z0-9.-]|$)#\1`+e.successor+`\2#g`)
	}
	slices.Sort(script)
	return strings.Join(script, "; ")
}

func (s *MovedSite) updateConfigMap(ref kube.Ref) converge.Finding {
	message := "kubeadm would use the old address of the API"
	if ref.Name == "kube-proxy" {
		message = "kube-proxy uses the old address of the API"
	}
	// In JSON, no line is folded.
	return moveTask(ref, converge.APIServer, message, strings.Join([]string{
		s.client.Kubectl("-n", ref.Namespace, "get", "configmap", ref.Name, "-o", "json"),
		hint.Command{Words: []string{"sed", "-E", s.sedScript()}}.String(),
		s.client.Kubectl("replace", "-f", "-"),
	}, " | "))
}

// WorkerCommand leads a worker's kubelet to the new address. It is "" if the API has kept its address.
func (s *MovedSite) WorkerCommand() string {
	if len(s.endpoints) == 0 {
		return ""
	}
	edit := hint.Command{Words: []string{"sed", "-i.before-move", "-E", s.sedScript(), "/etc/kubernetes/kubelet.conf"}}
	return edit.String() + " && systemctl restart kubelet"
}
