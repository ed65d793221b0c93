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
	rules := o.loadingRules()
	if err := input.Check(maxKubeconfig, rules.GetLoadingPrecedence()...); err != nil {
		return nil, err
	}
	return rules.Load()
}

// loadingRules also say where refreshed OIDC tokens are saved. An issuer may accept each refresh token only
// once, so kubectl needs the new one.
func (o origin) loadingRules() *clientcmd.ClientConfigLoadingRules {
	if list := filepath.SplitList(o.path); o.usual && len(list) > 1 {
		return &clientcmd.ClientConfigLoadingRules{Precedence: list}
	}
	return &clientcmd.ClientConfigLoadingRules{ExplicitPath: o.path}
}

// unsavedTokens is for a kubeconfig that came through a pipe.
type unsavedTokens struct{}

func (unsavedTokens) Persist(map[string]string) error { return nil }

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
		if user.AuthProvider != nil {
			paths = append(paths, user.AuthProvider.Config["idp-certificate-authority"])
		}
	}
	return paths
}
