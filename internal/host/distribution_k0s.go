package host

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"net"
	"path"
	"slices"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
)

const (
	k0sUnit     = "k0scontroller.service"
	k0sUnitFile = "/etc/systemd/system/" + k0sUnit
)

// A Controller is a machine of k0s. k0s starts etcd on whatever its data directory holds, so steward's own
// restore works between `k0s stop` and `k0s start`.
type Controller struct {
	// Dir is the data-dir of k0s.
	Dir string `json:"dir"`
	// Name and PeerAddress are those of its member. The address is "" if no file has it.
	Name        string `json:"name"`
	PeerAddress string `json:"peer_address,omitempty"`
	// UnitFile has the command line of k0s, and TokenFile is the --token-file there. Each is "" without one.
	UnitFile  string `json:"unit_file,omitempty"`
	TokenFile string `json:"token_file,omitempty"`
	// Files are the rest of its configuration, and APIServer has the further flags of kube-apiserver.
	Files     []string          `json:"-"`
	APIServer map[string]string `json:"-"`
}

// DataDir returns the data directory of etcd.
func (c *Controller) DataDir() string { return c.Dir + "/etcd" }

// PKI returns the directory of the certificates.
func (c *Controller) PKI() string { return c.Dir + "/pki" }

// Manifests returns the directory whose objects k0s applies to the cluster.
func (c *Controller) Manifests() string { return c.Dir + "/manifests" }

// CAKeys returns the private keys of the authorities that all controllers share.
func (c *Controller) CAKeys() []string {
	return []string{c.PKI() + "/ca.key", c.PKI() + "/etcd/ca.key"}
}

// PeerURL returns "" if the address is unknown.
func (c *Controller) PeerURL() string {
	if c.PeerAddress == "" {
		return ""
	}
	return "https://" + net.JoinHostPort(c.PeerAddress, "2380")
}

// k0sConfig is the part of k0s.yaml that says where etcd is, and which files the control plane reads.
type k0sConfig struct {
	Spec struct {
		API               k0sProgram `yaml:"api"`
		ControllerManager k0sProgram `yaml:"controllerManager"`
		Scheduler         k0sProgram `yaml:"scheduler"`
		Storage           struct {
			Type string `yaml:"type"`
			Etcd struct {
				k0sProgram  `yaml:",inline"`
				PeerAddress string `yaml:"peerAddress"`
				External    struct {
					Endpoints []string `yaml:"endpoints"`
				} `yaml:"externalCluster"`
			} `yaml:"etcd"`
		} `yaml:"storage"`
	} `yaml:"spec"`
}

type k0sProgram struct {
	ExtraArgs map[string]string `yaml:"extraArgs"`
}

// k0sMark returns the mark of k0s, with the settings that it has on this machine.
func (f *finder) k0sMark() mark {
	line, unitFile := f.readK0sUnit()
	file := cmp.Or(line.flag("config"), "/etc/k0s/k0s.yaml")
	var config k0sConfig
	text, _ := f.Read(file)           // k0s needs no such file, and stewardd's user may not read it
	_ = yaml.Unmarshal(text, &config) // k0s itself reports an invalid one
	spec, etcd := config.Spec, config.Spec.Storage.Etcd
	c := &Controller{
		Dir:  path.Join("/", cmp.Or(line.flag("data-dir"), "/var/lib/k0s")),
		Name: cmp.Or(etcd.ExtraArgs["name"], f.m.Hostname), UnitFile: unitFile, TokenFile: line.flag("token-file"),
		APIServer: spec.API.ExtraArgs,
		Files:     []string{file, "/etc/k0s/containerd.toml", "/etc/k0s/containerd.d", k0sUnitFile, k0sUnitFile + ".d"},
	}
	c.PeerAddress = cmp.Or(etcd.PeerAddress, f.certifiedAddress(c.PKI()+"/etcd/peer.crt"))
	for _, program := range []k0sProgram{spec.API, spec.ControllerManager, spec.Scheduler} {
		for flag, value := range program.ExtraArgs {
			if path.IsAbs(value) && flag != "audit-log-path" {
				c.Files = append(c.Files, value)
			}
		}
	}
	m := mark{
		name: "k0s", unit: k0sUnit, files: []string{c.DataDir()}, feed: feed{file: exported},
		ca: c.PKI() + "/etcd/ca.crt", cert: c.PKI() + "/apiserver-etcd-client.crt",
		key: c.PKI() + "/apiserver-etcd-client.key",
	}
	isSingle := slices.Contains(line.args, "--single") || slices.Contains(line.args, "--single=true")
	switch {
	case len(etcd.External.Endpoints) > 0:
		f.m.noEtcd = noEtcdError("k0s uses the external etcd in "+file, atExternalEtcd)
	case isSingle, spec.Storage.Type == "kine": // which --single implies
		f.m.noEtcd = noEtcdError("k0s keeps its data in SQLite or another SQL database (kine)", withOwnTools)
	default:
		m.controller, m.dataDir, m.native = c, c.DataDir(), k0sNative
		m.shared = []string{c.PKI() + "/etcd", k0sUnitFile}
		if f.Exists(unitDir + "k0sworker.service") {
			f.m.noEtcd = noEtcdError("it is a worker of k0s", hint.Plain("run steward on a controller"))
		}
	}
	return m
}

// readK0sUnit returns the arguments of k0s, whose flags have the same letters as those of k3s, and the file
// that has them.
func (f *finder) readK0sUnit() (line rancherUnit, file string) {
	index := conf.NewUnitIndex(f.Tree)
	s, err := index.Load(k0sUnit)
	if err != nil {
		return line, ""
	}
	sp := conf.NewSpecifiers(s.Name, f.m.Hostname).With(f.specifiers)
	env, _ := index.Environment(s, sp)
	command, _ := s.Command(env, sp) // without arguments after an error
	return rancherUnit{args: argumentTexts(command.Args)}, command.Entry.File
}

// certifiedAddress returns the address for which k0s has issued a certificate at its last start, or "".
func (f *finder) certifiedAddress(file string) string {
	text, _ := f.Read(file)
	block, _ := pem.Decode(text)
	if block == nil {
		return ""
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return ""
	}
	for _, ip := range cert.IPAddresses {
		if !ip.IsLoopback() {
			return ip.String()
		}
	}
	return cmp.Or(cert.DNSNames...)
}
