// Package certnames is the one table of the file names that installers use for etcd's certificates.
package certnames

import (
	"cmp"
	"path"
)

// Files are a certificate, its key, and the bundle that their holder trusts.
type Files struct{ Cert, Key, CA string }

// A Convention has the paths that an installer uses on one machine. Server and Peer can be the same files.
type Convention struct {
	Name                           string
	Server, Peer, Admin, APIServer Files
}

// The directories of etcd's own certificates.
const (
	KubeadmDir   = "/etc/kubernetes/pki/etcd"
	KubesprayDir = "/etc/ssl/etcd/ssl"
	PlainDir     = "/etc/etcd/pki"
)

// All returns every convention for a node's name.
func All(node string) []Convention {
	return []Convention{Kubeadm(KubeadmDir), Kubespray(node), KOps(), KubeAWS(), Plain(PlainDir)}
}

// Kubeadm returns kubeadm's names for a directory such as [KubeadmDir].
func Kubeadm(dir string) Convention {
	ca := path.Join(dir, "ca.crt")
	return Convention{
		Name: "kubeadm", Server: crtFiles(dir, "server", ca), Peer: crtFiles(dir, "peer", ca),
		Admin:     crtFiles(dir, "healthcheck-client", ca),
		APIServer: crtFiles(path.Dir(dir), "apiserver-etcd-client", ca),
	}
}

// Kubespray returns kubespray's names for a node of its inventory.
func Kubespray(node string) Convention {
	of := func(kind string) Files { return pemFiles(KubesprayDir, kind+"-"+node, "ca.pem") }
	return Convention{
		Name: "kubespray", Server: of("member"), Peer: of("member"), Admin: of("admin"),
		APIServer: of("node"),
	}
}

// KOps returns the names of kOps. Those of the members apply without etcd-manager, which issues its own.
func KOps() Convention {
	const api = "/etc/kubernetes/pki/kube-apiserver"
	of := func(name string) Files { return pemFiles("/srv/kubernetes", name, "ca.crt") }
	return Convention{
		Name: "kops", Server: of("etcd"), Peer: of("etcd-peer"), Admin: of("etcd-client"),
		APIServer: crtFiles(api, "etcd-client", api+"/etcd-ca.crt"),
	}
}

// KubeAWS returns the names of kube-aws.
func KubeAWS() Convention {
	const ca = "etcd-trusted-ca.pem"
	of := func(name string) Files { return pemFiles("/etc/ssl/certs", name, ca) }
	return Convention{
		Name: "kube-aws", Server: of("etcd"), Peer: of("etcd"), Admin: of("etcd-client"),
		APIServer: pemFiles("/etc/kubernetes/ssl", "etcd-client", ca),
	}
}

// Plain returns the names for an etcd without an installer. The API server's files are not in the directory,
// which often only etcd's user can enter.
func Plain(dir string) Convention {
	c := Kubeadm(dir)
	c.Name, c.Admin = "plain", crtFiles(dir, "client", c.Server.CA)
	c.APIServer = Kubeadm(KubeadmDir).APIServer
	return c
}

// Etcdctl returns the files that etcdctl's variables name.
func Etcdctl(value func(variable string) string) Files {
	return Files{
		Cert: cmp.Or(value("ETCDCTL_CERT"), value("ETCDCTL_CERT_FILE")),
		Key:  cmp.Or(value("ETCDCTL_KEY"), value("ETCDCTL_KEY_FILE")),
		CA:   cmp.Or(value("ETCDCTL_CACERT"), value("ETCDCTL_CA_FILE")),
	}
}

func crtFiles(dir, name, caPath string) Files {
	return Files{Cert: path.Join(dir, name+".crt"), Key: path.Join(dir, name+".key"), CA: caPath}
}

func pemFiles(dir, name, caName string) Files {
	stem := path.Join(dir, name)
	return Files{Cert: stem + ".pem", Key: stem + "-key.pem", CA: path.Join(dir, caName)}
}
