package conf

import (
	"cmp"
	"path"
)

// CertFiles are a certificate, its key, and the bundle that their holder trusts.
type CertFiles struct{ Cert, Key, CA string }

// A CertConvention has the paths that an installer uses on one machine. Server and Peer can be the same
// files.
type CertConvention struct {
	Name                           string
	Server, Peer, Admin, APIServer CertFiles
}

// The directories of etcd's own certificates.
const (
	KubeadmCertDir   = "/etc/kubernetes/pki/etcd"
	KubesprayCertDir = "/etc/ssl/etcd/ssl"
	PlainCertDir     = "/etc/etcd/pki"
)

// CertConventions returns every convention for a node's name.
func CertConventions(node string) []CertConvention {
	return []CertConvention{
		KubeadmCerts(KubeadmCertDir),
		KubesprayCerts(node),
		KOpsCerts(),
		KubeAWSCerts(),
		PlainCerts(PlainCertDir),
	}
}

// KubeadmCerts returns kubeadm's names for a directory such as [KubeadmCertDir].
func KubeadmCerts(dir string) CertConvention {
	ca := path.Join(dir, "ca.crt")
	return CertConvention{
		Name: "kubeadm", Server: crtFiles(dir, "server", ca), Peer: crtFiles(dir, "peer", ca),
		Admin:     crtFiles(dir, "healthcheck-client", ca),
		APIServer: crtFiles(path.Dir(dir), "apiserver-etcd-client", ca),
	}
}

// KubesprayCerts returns kubespray's names for a node of its inventory.
func KubesprayCerts(node string) CertConvention {
	of := func(kind string) CertFiles { return pemFiles(KubesprayCertDir, kind+"-"+node, "ca.pem") }
	return CertConvention{
		Name: "kubespray", Server: of("member"), Peer: of("member"), Admin: of("admin"),
		APIServer: of("node"),
	}
}

// KOpsCerts returns the names of kOps. Those of the members apply without etcd-manager, which issues its own.
func KOpsCerts() CertConvention {
	const api = "/etc/kubernetes/pki/kube-apiserver"
	of := func(name string) CertFiles { return pemFiles("/srv/kubernetes", name, "ca.crt") }
	return CertConvention{
		Name: "kops", Server: of("etcd"), Peer: of("etcd-peer"), Admin: of("etcd-client"),
		APIServer: crtFiles(api, "etcd-client", api+"/etcd-ca.crt"),
	}
}

// KubeAWSCerts returns the names of kube-aws.
func KubeAWSCerts() CertConvention {
	const ca = "etcd-trusted-ca.pem"
	of := func(name string) CertFiles { return pemFiles("/etc/ssl/certs", name, ca) }
	return CertConvention{
		Name: "kube-aws", Server: of("etcd"), Peer: of("etcd"), Admin: of("etcd-client"),
		APIServer: pemFiles("/etc/kubernetes/ssl", "etcd-client", ca),
	}
}

// PlainCerts returns the names for an etcd without an installer. The API server's files are not in the
// directory, which often only etcd's user can enter.
func PlainCerts(dir string) CertConvention {
	c := KubeadmCerts(dir)
	c.Name, c.Admin = "plain", crtFiles(dir, "client", c.Server.CA)
	c.APIServer = KubeadmCerts(KubeadmCertDir).APIServer
	return c
}

// EtcdctlCerts returns the files that etcdctl's variables name.
func EtcdctlCerts(value func(variable string) string) CertFiles {
	return CertFiles{
		Cert: cmp.Or(value("ETCDCTL_CERT"), value("ETCDCTL_CERT_FILE")),
		Key:  cmp.Or(value("ETCDCTL_KEY"), value("ETCDCTL_KEY_FILE")),
		CA:   cmp.Or(value("ETCDCTL_CACERT"), value("ETCDCTL_CA_FILE")),
	}
}

func crtFiles(dir, name, caPath string) CertFiles {
	return CertFiles{Cert: path.Join(dir, name+".crt"), Key: path.Join(dir, name+".key"), CA: caPath}
}

func pemFiles(dir, name, caName string) CertFiles {
	stem := path.Join(dir, name)
	return CertFiles{Cert: stem + ".pem", Key: stem + "-key.pem", CA: path.Join(dir, caName)}
}
