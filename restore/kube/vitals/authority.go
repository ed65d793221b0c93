package vitals

import (
	"bytes"
	"context"
	"crypto/x509"
	"net/url"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/client-go/util/cert"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const (
	checkAuthority = "cluster-ca"
	checkJoin      = "cluster-info"
)

var (
	// rootCA has the CAs that nodes and pods trust. The controller manager keeps it up to date.
	rootCA = kube.Ref{Resource: "configmaps", Namespace: "kube-system", Name: "kube-root-ca.crt"}
	// clusterInfo has the CA that kubeadm gives to a node that joins. Nothing updates it.
	clusterInfo = kube.Ref{Resource: "configmaps", Namespace: "kube-public", Name: "cluster-info"}
)

// wayToOldCA names the kit first: the newest backup has the new CA by now, so a restore would offer none.
var wayToOldCA = hint.F("to get the old CA back, find the last node kit from before its loss: " +
	"{steward backup kit --list}; then {steward restore kit --set-aside --id ID}, and restore again").String()

// authorities are the CAs in those two ConfigMaps. A list is empty if its ConfigMap is missing.
type authorities struct{ root, join []*x509.Certificate }

func (a *authorities) addConfigMap(ref kube.Ref, o kube.Map) {
	if ref == rootCA {
		a.root, _ = cert.ParseCertsPEM([]byte(o.Entry("data", "ca.crt")))
		return
	}
	for _, c := range joinClusters(o) {
		found, _ := cert.ParseCertsPEM(c.CertificateAuthorityData)
		a.join = append(a.join, found...)
	}
}

// disjoint reports whether two lists have CAs, and no key in common.
func disjoint(a, b []*x509.Certificate) bool {
	return len(a) > 0 && len(b) > 0 && !slices.ContainsFunc(a, func(x *x509.Certificate) bool {
		return slices.ContainsFunc(b, func(y *x509.Certificate) bool {
			return bytes.Equal(x.RawSubjectPublicKeyInfo, y.RawSubjectPublicKeyInfo)
		})
	})
}

func (m *Monitor) readBackedUpAuthorities(ctx context.Context) error {
	for _, ref := range []kube.Ref{rootCA, clusterInfo} {
		types := []kube.Type{kube.Builtin(ref.Resource)}
		q := kube.Query{Types: types, Namespace: ref.Namespace, Name: ref.Name}
		for o, err := range m.options.Backup.Objects(ctx, q) {
			if err != nil {
				return err
			}
			decoded, err := o.Decode()
			if err == nil { // the comparison of objects reports those that cannot be decrypted
				m.backedUp.addConfigMap(ref, decoded.Object)
			}
		}
	}
	return nil
}

// checkAuthorities checks that the nodes from before the restore can connect, and that new ones can join.
func (m *Monitor) checkAuthorities(ctx context.Context, nodes []Node) []converge.Finding {
	if len(m.backedUp.root)+len(m.backedUp.join) == 0 {
		return nil
	}
	var live authorities
	var addresses []converge.Finding
	for _, ref := range []kube.Ref{rootCA, clusterInfo} {
		o, err := m.options.Client.Get(ctx, kube.Builtin(ref.Resource), ref.Namespace, ref.Name)
		switch {
		case err == nil:
			live.addConfigMap(ref, o.Object)
			addresses = append(addresses, m.cluster.judgeJoinAddress(o.Object)...)
		case !apierrors.IsNotFound(err):
			return []converge.Finding{m.unanswered(checkAuthority, "get "+ref.String(), err)}
		}
	}
	return append(judgeAuthorities(m.backedUp, live, nodes), addresses...)
}

func judgeAuthorities(backup, live authorities, nodes []Node) (findings []converge.Finding) {
	changed := disjoint(backup.root, live.root)
	if changed {
		// A CA may have been replaced on purpose. Then the heartbeats show that the nodes have it.
		f := converge.Finding{
			Check: checkAuthority, State: converge.Note, Component: converge.EncryptionKey, Object: rootCA,
			Message: "the cluster has another CA than in the backup, which locks old nodes and kubeconfigs out",
		}
		for _, n := range nodes {
			if n.Heartbeat != "alive" {
				f.Evidence = append(f.Evidence, n.Name+" sends no heartbeat")
			}
		}
		if len(nodes) > 0 && len(f.Evidence) == 0 {
			f.Message = "the cluster has another CA than in the backup; all nodes have connected with it"
		} else {
			f.Evidence = append(f.Evidence, wayToOldCA)
		}
		findings = append(findings, f)
	}
	if !disjoint(live.join, live.root) {
		return findings
	}
	f := converge.Finding{
		Check: checkJoin, State: converge.Failed, Component: converge.EncryptionKey, Object: clusterInfo,
		Message: "no node can join: it has another CA than the cluster",
		Evidence: []string{
			wayToOldCA,
			"to keep the new one, write this ConfigMap again with the command below; then " +
				converge.HowToAccept(clusterInfo),
		},
		Next: hint.F("{kubeadm init phase bootstrap-token}"),
	}
	if !changed && disjoint(backup.join, backup.root) {
		f = excuse(f)
	}
	return append(findings, f)
}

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
