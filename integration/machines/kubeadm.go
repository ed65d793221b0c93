package machines

import (
	"cmp"
	"fmt"
	"os/exec"
	"path"
	"strings"

	"etcd-steward/integration/lab"
)

// KubeadmUpgrade is the file for `kubeadm upgrade apply --config`, which upgrades to the same version.
const KubeadmUpgrade = "/root/kubeadm-upgrade.yaml"

const kubeadmFile = "/root/kubeadm.yaml"

// InstallKubeadm installs what a master has before kubeadm runs: the packages of Kubernetes, containerd, and
// the images. Only pods on the host's network can run.
func (m *Machine) InstallKubeadm(t lab.T) {
	t.Helper()
	for _, program := range []string{"kubeadm", "kubelet", "kubectl"} {
		m.Install(t, lab.KubeTool(t, program), "/usr/bin/"+program)
	}
	version := strings.TrimSpace(m.Must(t, "kubeadm", "version", "-o", "short"))
	for name, text := range map[string]string{
		"/usr/lib/systemd/system/kubelet.service":                   packagedKubelet,
		"/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf": kubeadmDropIn,
		"/etc/kubernetes/manifests/.kubelet-keep":                   "",
		"/etc/cni/net.d/loopback.conf":                              loopbackNetwork,

		kubeadmFile:    fmt.Sprintf(kubeadmInit, m.IP, version, m.net.etcdTag(t)) + confinedKubelet,
		KubeadmUpgrade: fmt.Sprintf(kubeadmUpgrade, version, lab.Soaking()),
	} {
		m.WriteFile(t, name, text, 0o644, "")
	}
	installRuntime(t, m)
	for image := range strings.FieldsSeq(m.Must(t, "kubeadm", "config", "images", "list", "--config", kubeadmFile)) {
		switch name, _, _ := strings.Cut(path.Base(image), ":"); name {
		case "etcd":
			m.importImage(t, image, lab.Tool(t, "etcd-"+cmp.Or(m.net.kubeadmEtcd, "3.6")), name)
		case "kube-apiserver", "kube-controller-manager", "kube-scheduler":
			m.importImage(t, image, lab.KubeTool(t, name), name)
		}
	}
	m.Systemctl(t, "enable", "-q", "--now", "kubelet")
}

// etcdTag returns "" for kubeadm's default. kubeadm chooses etcd's flags by the tag.
func (n *Net) etcdTag(t lab.T) string {
	if n.kubeadmEtcd == "" {
		return ""
	}
	out, err := exec.CommandContext(t.Context(), lab.Tool(t, "etcd-"+n.kubeadmEtcd), "--version").Output()
	if err != nil {
		t.Fatalf("ask etcd for its version: %v", err)
	}
	return strings.Fields(string(out))[2] + "-0" // etcd Version: 3.5.21
}

// Kubeadm makes all machines masters, with `kubeadm init` and `kubeadm join`. The first one's API server is
// the control plane's endpoint.
func (n *Net) Kubeadm(t lab.T) {
	t.Helper()
	for _, m := range n.Machines {
		m.InstallKubeadm(t)
	}
	n.Machines[0].Must(t, "kubeadm", "init", "--config", kubeadmFile, "--upload-certs")
	for _, m := range n.Machines[1:] {
		m.WriteFile(t, kubeadmFile, fmt.Sprintf(kubeadmJoin, n.Machines[0].IP, m.IP), 0o600, "")
		m.Must(t, "kubeadm", "join", "--config", kubeadmFile)
	}
}

// KubeadmInit makes a machine the only master of a new cluster, and first resets what it had.
func (m *Machine) KubeadmInit(t lab.T) {
	t.Helper()
	if m.Exists(t, "/etc/kubernetes/admin.conf") {
		m.Must(t, "kubeadm", "reset", "--force")
	}
	m.Must(t, "kubeadm", "init", "--config", kubeadmFile)
}

// KubeadmJoin makes a machine with the packages a worker.
func (m *Machine) KubeadmJoin(t lab.T, master *Machine) {
	t.Helper()
	worker, _, _ := strings.Cut(fmt.Sprintf(kubeadmJoin, master.IP, m.IP), "controlPlane:")
	m.WriteFile(t, kubeadmFile, worker, 0o600, "")
	m.Must(t, "kubeadm", "join", "--config", kubeadmFile)
}

const loopbackNetwork = `{"cniVersion": "1.0.0", "name": "lo", "type": "loopback"}`

// Like that of the packages, this kubelet exits every ten seconds until it has a configuration.
const packagedKubelet = `[Unit]
After=containerd.service
StartLimitIntervalSec=0

[Service]
ExecStart=/usr/bin/kubelet
Restart=always
RestartSec=10s

[Install]
WantedBy=multi-user.target
`

const kubeadmDropIn = `[Service]
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
ExecStart=
ExecStart=/usr/bin/kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \
  --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf $KUBELET_KUBEADM_ARGS
`

const (
	kubeadmAPI     = "apiVersion: kubeadm.k8s.io/v1beta4\n"
	bootstrapToken = "labjoi.n000000000000000"
	certificateKey = "abababababababababababababababababababababababababababababababab"
	// The ignored checks are about the host's kernel and size.
	kubeadmNode = `nodeRegistration:
  imagePullPolicy: Never
  taints: []
  ignorePreflightErrors: [SystemVerification, NumCPU, FileContent--proc-sys-net-ipv4-ip_forward]
`
)

const kubeadmInit = kubeadmAPI + kubeadmNode + `kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %[1]s}
bootstrapTokens: [{token: ` + bootstrapToken + `}]
certificateKey: ` + certificateKey + `
---
` + kubeadmAPI + `kind: ClusterConfiguration
controlPlaneEndpoint: %[1]s:6443
imageRepository: lab.invalid
kubernetesVersion: %[2]s
etcd: {local: {imageTag: "%[3]s"}}
proxy: {disabled: true}
dns: {disabled: true}
---
`

const kubeadmJoin = kubeadmAPI + kubeadmNode + `kind: JoinConfiguration
discovery:
  bootstrapToken: {apiServerEndpoint: "%s:6443", unsafeSkipCAVerification: true, token: ` + bootstrapToken + `}
controlPlane: {localAPIEndpoint: {advertiseAddress: %s}, certificateKey: ` + certificateKey + `}
`

// Only the soak renews certificates and etcd's manifest, which restarts every pod in turn.
const kubeadmUpgrade = kubeadmAPI + `kind: UpgradeConfiguration
apply:
  kubernetesVersion: %s
  certificateRenewal: %[2]t
  etcdUpgrade: %[2]t
  forceUpgrade: true
  imagePullPolicy: Never
  ignorePreflightErrors: [SystemVerification, CreateJob, CoreDNSMigration, CoreDNSUnsupportedPlugins]
`
