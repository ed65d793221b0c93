package api

import (
	"path/filepath"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"etcd-steward/internal/input"
)

// maxKubeconfig has room for some 700 clusters with embedded certificates.
const maxKubeconfig = 4 << 20

// loadFiles reads the kubeconfig, or merges a list of them. client-go itself reads files of any size.
func (o origin) loadFiles() (*clientcmdapi.Config, error) {
	if input.IsPipe(o.path) {
		text, err := input.ReadFile(o.path, maxKubeconfig)
		if err != nil {
			return nil, err
		}
		return clientcmd.Load(text)
	}
	rules := &clientcmd.ClientConfigLoadingRules{ExplicitPath: o.path}
	if list := filepath.SplitList(o.path); o.usual && len(list) > 1 {
		rules = &clientcmd.ClientConfigLoadingRules{Precedence: list}
	}
	if err := input.Check(maxKubeconfig, rules.GetLoadingPrecedence()...); err != nil {
		return nil, err
	}
	return rules.Load()
}

// filesOfContext returns the certificates, keys and tokens that a context names.
func filesOfContext(file *clientcmdapi.Config, name string) (paths []string) {
	chosen := file.Contexts[name]
	if chosen == nil {
		return nil
	}
	if cluster := file.Clusters[chosen.Cluster]; cluster != nil {
		paths = append(paths, cluster.CertificateAuthority)
	}
	if user := file.AuthInfos[chosen.AuthInfo]; user != nil {
		paths = append(paths, user.ClientCertificate, user.ClientKey, user.TokenFile)
	}
	return paths
}
