package vitals

import (
	"net/url"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// joinClusters returns what cluster-info tells a node that joins. Another ConfigMap yields nothing.
func joinClusters(configMap kube.Map) map[string]*clientcmdapi.Cluster {
	config, err := clientcmd.Load([]byte(configMap.Entry("data", "kubeconfig")))
	if err != nil {
		return nil
	}
	return config.Clusters
}

// judgeJoinAddress finds an address in cluster-info that a master had in the backup, and that no node has
// now. A silent node has its own finding. Nothing is dialled, since the verification may run where that
// address is not routed, so the address of a load balancer is not judged.
func (c *cluster) judgeJoinAddress(configMap kube.Map) (findings []converge.Finding) {
	if c.unread[typeNodes] || c.accepted != nil && c.accepted(clusterInfo) {
		return nil
	}
	for _, target := range joinClusters(configMap) {
		server, err := url.Parse(target.Server)
		if err != nil {
			continue
		}
		host := server.Hostname()
		if !c.backup.hasNodeAt(host) || c.live.hasNodeAt(host) {
			continue
		}
		findings = append(findings, converge.Finding{
			Check: checkJoin, State: converge.Failed, Component: converge.APIServer, Object: clusterInfo,
			Message: "a node that joins would dial " + host + ", where no master runs",
			Evidence: []string{
				"if the API has moved, change its address here, and in kubeadm-config and kube-proxy of kube-system",
				"then " + converge.HowToAccept(clusterInfo),
			},
			Next: c.env.Kubectl("-n", clusterInfo.Namespace, "edit", "configmap", clusterInfo.Name),
		})
	}
	return findings
}

func (in inventory) hasNodeAt(address string) bool {
	for _, node := range in[typeNodes] {
		if address != "" && factsOf[nodeFacts](node).address == address {
			return true
		}
	}
	return false
}
