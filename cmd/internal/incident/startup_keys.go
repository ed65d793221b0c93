package incident

import (
	"regexp"
	"strings"
)

// startupKey matches what a control plane and its kubelet write into an empty etcd without being asked.
var startupKey = regexp.MustCompile(`^(compact_rev_key|/registry/(` + strings.Join([]string{
	// The API server.
	`(masterleases|peerserverleases|ranges|ipaddresses|flowschemas|prioritylevelconfigurations)/.*`,
	`apiregistration\.k8s\.io/apiservices/v\w+\.(apps|autoscaling|batch|policy|[a-z.]+\.k8s\.io)?`,
	`namespaces/(default|kube-system|kube-public|kube-node-lease)`,
	`(services/specs|services/endpoints|endpointslices)/default/kubernetes`,
	`servicecidrs/kubernetes`,
	`priorityclasses/system-(node|cluster)-critical`,
	`cluster(roles|rolebindings)/(system:.*|cluster-admin|admin|edit|view)`,
	`(roles|rolebindings)/kube-(system|public)/(system:.*|extension-apiserver-authentication-reader)`,
	`configmaps/kube-system/(extension-apiserver-authentication|kube-apiserver-legacy-service-account-token-tracking)`,
	// The controllers.
	`configmaps/[^/]+/kube-root-ca\.crt`,
	`serviceaccounts/(kube-system/.*|[^/]+/default)`,
	`leases/(kube-system|kube-node-lease)/.*`,
	// The kubelet.
	`(minions|csinodes|events)/.*`,
	`pods/kube-system/(etcd|kube-apiserver|kube-controller-manager|kube-scheduler)-.*`,
}, "|") + `))$`)

// IsStartupKey reports whether Kubernetes makes a key by itself, so that nobody misses it.
func IsStartupKey(key string) bool { return startupKey.MatchString(key) }
