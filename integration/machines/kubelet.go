package machines

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/integration/lab"
)

// ManifestCheck is the interval at which the machines' kubelets read their directory. The default is 20 s.
const ManifestCheck = 2 * time.Second

// Kubelet says what runs the static pods of a machine. The zero value is the stand-in (integration/kubelet).
type Kubelet struct {
	Real bool // Kubernetes' own, with Debian's containerd and runc
	// Unsynced gives it an API server that never answers, as after a total loss. Otherwise it needs none.
	Unsynced bool
}

// Install installs the kubelet and starts it. For a real one, the machine is booted again.
func (k Kubelet) Install(t lab.T, m *Machine) {
	t.Helper()
	m.Mkdir(t, "/etc/kubernetes/manifests", 0o700, "")
	if k.Real {
		m.Install(t, lab.KubeTool(t, "kubelet"), "/usr/bin/kubelet")
		installRuntime(t, m)
	} else {
		m.Install(t, Program(t, "integration/kubelet"), "/usr/bin/kubelet")
	}
	k.Restart(t, m)
}

// Restart starts an installed kubelet again, with these options.
func (k Kubelet) Restart(t lab.T, m *Machine) {
	t.Helper()
	flags := fmt.Sprint("--pod-logs=/var/log/pods --file-check-frequency=", ManifestCheck)
	unsynced := " --api=127.0.0.1:1"
	if k.Real {
		flags = "--config=/var/lib/kubelet/config.yaml --node-ip=" + m.IP
		unsynced = " --kubeconfig=/etc/kubernetes/kubelet.conf"
		m.WriteFile(t, "/var/lib/kubelet/config.yaml", kubeletConfig+ManifestCheck.String()+"\n", 0o644, "")
		m.WriteFile(t, "/etc/kubernetes/kubelet.conf", deadKubeconfig, 0o600, "")
	}
	if k.Unsynced {
		flags += unsynced
	}
	m.WriteFile(t, "/etc/systemd/system/kubelet.service", `[Unit]
After=containerd.service
StartLimitIntervalSec=0

[Service]
ExecStart=/usr/bin/kubelet `+flags+`
Restart=always
RestartSec=1s
# The pods of the stand-in outlive it, as containers do.
KillMode=process

[Install]
WantedBy=multi-user.target
`, 0o644, "")
	m.Script(t, "systemctl enable -q kubelet; systemctl restart kubelet")
}

// IdlePod returns the manifest of a pod that does nothing. Its command line is "pause MARK".
func IdlePod(name, mark string) string {
	return fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: kube-system}
spec:
  hostNetwork: true
  containers: [{name: main, image: %q, command: [pause, %s]}]
`, name, pauseImage, mark)
}

// installUnpacked installs programs of a package that integration/setup has unpacked beside the root file
// system.
func installUnpacked(t lab.T, m *Machine, pkg string, programs ...string) {
	t.Helper()
	from := filepath.Join(filepath.Dir(require(t)), pkg, "usr")
	if _, err := os.Stat(from); err != nil {
		t.Fatalf("the package %s is not unpacked: run `make setup`", pkg)
	}
	for _, name := range programs {
		m.Install(t, filepath.Join(from, name), "/usr/"+name)
	}
}

// installRuntime installs containerd and runc.
func installRuntime(t lab.T, m *Machine) {
	t.Helper()
	installUnpacked(t, m, "containerd", "bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr",
		"sbin/runc")
	m.WriteFile(t, "/etc/containerd/config.toml", containerdConfig, 0o644, "")
	m.WriteFile(t, "/etc/containerd/prepare", prepareRuntime, 0o755, "")
	m.WriteFile(t, "/etc/systemd/system/containerd.service", containerdUnit, 0o644, "")
	m.Systemctl(t, "enable", "-q", "containerd")
	m.PowerCut(t)
	if err := os.Mkdir(m.containerDir(), 0o700); err != nil {
		t.Fatalf("install containerd on %s: %v", m.Name, err)
	}
	m.Boot(t)
	m.importImage(t, pauseImage, Program(t, "integration/pause"), "pause")
}

// containerDir is the machine's /var/lib/containerd. It is not on its disk: overlays cannot be stacked.
func (m *Machine) containerDir() string { return filepath.Join(filepath.Dir(m.Root), "containerd") }

// allowContainers returns the further control groups and flags of systemd-nspawn that containerd needs, if
// the machine has it.
func (m *Machine) allowContainers() (groups, flags []string, err error) {
	if _, err := os.Stat(m.containerDir()); os.IsNotExist(err) {
		return nil, nil, nil
	}
	groups, err = makeControllerGroups(filepath.Dir(m.Root), m.link())
	return groups, []string{
		"--bind=" + m.containerDir() + ":/var/lib/containerd", "--system-call-filter=@keyring bpf",
		"--capability=CAP_NET_ADMIN", // docker sets up the loopback of the machine's own network
	}, err
}

// prepareRuntime runs at every boot. The kernel is the host's, so /proc/sys stays read-only: the kubelet sees
// files with the values that it wants instead, and an empty kernel log.
const prepareRuntime = `#!/bin/sh -eu
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
ln -sf null /dev/kmsg
for dir in $(findmnt -rn -t cgroup -o TARGET); do
	mount -o remount,bind,rw "$dir"
done
`

const containerdUnit = `[Service]
Type=notify
ExecStartPre=/etc/containerd/prepare
ExecStart=/usr/bin/containerd
Delegate=yes
KillMode=process

[Install]
WantedBy=multi-user.target
`

const containerdConfig = `version = 2
[debug]
  level = "warn"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "` + pauseImage + `"
  restrict_oom_score_adj = true # the host may lack CAP_SYS_RESOURCE
  disable_apparmor = true
`

// confinedKubelet leaves the host's kernel alone. It neither evicts pods nor collects images, however full
// the host is.
const confinedKubelet = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
protectKernelDefaults: true
oomScoreAdj: 0
enforceNodeAllocatable: [none]
localStorageCapacityIsolation: false
evictionHard: {memory.available: 0%}
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
`

const kubeletConfig = confinedKubelet + `staticPodPath: /etc/kubernetes/manifests
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
enableServer: false
authentication: {webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
fileCheckFrequency: `

const deadKubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: lost, cluster: {server: "https://127.0.0.1:1"}}]
users: [{name: lost, user: {token: none}}]
contexts: [{name: lost, context: {cluster: lost, user: lost}}]
current-context: lost
`
