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

// k0sNative leaves each procedure of several steps to `steward recover`, which knows the machine's files.
var k0sNative = map[Operation]hint.Text{
	Add: hint.Plain("k0s token create --role=controller; on the new machine: k0s install controller --token-file FILE; " +
		"k0s start"),
	Remove:   hint.Plain("on another controller: k0s etcd leave --peer-address ADDRESS"),
	Replace:  hint.F("{steward recover --wiped NAME}, which prints the steps on that controller"),
	Restore:  hint.F("{steward recover}"),
	reset:    hint.F("{steward restore survivor}"),
	snapshot: hint.F("{steward backup create}"),
}

// adapt returns the advice that takes the place of a command; false if the command works here.
func (c *Controller) adapt(next hint.Command) (hint.Text, bool) {
	switch {
	case next.Words[0] == "kubectl":
		return hint.F("{k0s %s}", next.Words), true
	case next.Is("member replace") && len(next.Words) > 3:
		again := hint.F("{steward recover --wiped %s}", next.Words[3]).Elsewhere()
		return hint.F("%s, typed on that controller or on a new one", again), true
	case next.Is("restore plan") && slices.ContainsFunc(next.Words, selectsPoint):
		return hint.Join("; ", c.RestoreSteps("this controller", next.Words[3:])...), true
	case next.Is("restore plan"): // only one member answers here, so the others may still have a quorum
		return hint.F("{steward recover}"), true
	}
	return hint.Text{}, false
}

func selectsPoint(flag string) bool {
	return slices.Contains([]string{"--id", "--to-revision", "--to-time", "--timeline", "--from-file"}, flag)
}

// setAside renames directories that may be missing, and keeps those of an earlier time.
func setAside(dirs ...string) (all hint.Text) {
	for _, dir := range dirs {
		all = hint.Join("; ", all, hint.F("{mv -T --backup=numbered %s %[1]s.old}", dir))
	}
	return all
}

// ResetFailed comes before `k0s start`, which refuses a unit that has failed. k0s fails if it is stopped
// before it is ready, as without a quorum.
func (c *Controller) ResetFailed() hint.Text {
	if c.UnitFile == "" {
		return hint.Text{}
	}
	return hint.F("{systemctl reset-failed k0scontroller}")
}

func (c *Controller) stop() hint.Text { return hint.Join("; ", hint.F("{k0s stop}"), c.ResetFailed()) }

// CheckManifests is the step before each start on other data, or with the files of a node kit.
func (c *Controller) CheckManifests() hint.Text {
	return hint.F("if you keep stacks of your own in %s, make their files list all objects that are to stay: k0s applies them, and DELETES a stack's other objects",
		c.Manifests())
}

var (
	startNew = hint.F("wait until {k0s etcd member-list} answers, which can take a minute; "+
		"then, if it is a new machine, to start k0s at boot and go on with the backups: %s",
		hint.F("{systemctl enable k0scontroller}; {steward setup --join}").Elsewhere())
	rejoinOthers = hint.F("on each other controller, one by one, for the steps with which it joins: %s",
		hint.F("{steward recover}").Elsewhere())
)

// RestoreSteps returns how all controllers go back to a restore point. on names the first of them, and flags
// are those of `steward restore data-dir`.
func (c *Controller) RestoreSteps(on string, flags []string) []hint.Text {
	restore := hint.F("{steward restore data-dir %s}", flags)
	steps := []hint.Text{
		hint.F("on every controller that has k0s: %s; %s", c.stop(), setAside(c.DataDir())),
		hint.F("on each that has lost %s, after the recovery card: %s; if the kit lacks the keys of the CAs, copy them back, or k0s makes new CAs",
			c.PKI(), hint.F("{steward restore kit}").Elsewhere()),
	}
	if slices.Contains(flags, "--from-file") && !slices.Contains(flags, "--single") { // it names no members
		restore = hint.F("{%s --single}", restore)
	}
	if slices.Contains(restore.Commands()[0].Words, "--single") {
		return append(steps, hint.F("on %s: %s", on, restore), c.CheckManifests(),
			hint.F("on %s: {k0s start}; %s", on, startNew), rejoinOthers)
	}
	return append(steps,
		hint.F("on %s, once, and then on each other controller, with a copy of any identity file, the command that this prints: %s",
			on, restore),
		c.CheckManifests(), hint.F("on every controller: {k0s start}; %s", startNew))
}

// SurvivorSteps returns how the data of the controller on becomes a cluster, which the others join.
func (c *Controller) SurvivorSteps(on string) []hint.Text {
	return []hint.Text{
		hint.F("on every controller that is left: %s", c.stop()),
		hint.F("on %s, and then the commands that this prints: {steward restore survivor}", on), rejoinOthers,
	}
}

// JoinSteps returns how the controller on becomes a new member. k0s joins only if it finds no database, and
// keeps any CA of etcd that it has made since the loss, so both directories are renamed.
func (c *Controller) JoinSteps(on string) []hint.Text {
	token := cmp.Or(c.TokenFile, "/etc/k0s/join-token")
	steps := []hint.Text{
		hint.F("on %s: %s", on, c.stop()),
		hint.F("on a controller that has a quorum, if {k0s etcd member-list} still has %s: {k0s etcd leave --peer-address %s}",
			c.Name, cmp.Or(c.PeerAddress, "ADDRESS")),
		hint.F("there, and save the output as %s on %s: {k0s token create --role=controller --expiry=1h}", token, on),
		hint.F("on %s, for each that exists: %s", on, setAside(c.DataDir(), c.PKI())),
	}
	switch {
	case c.TokenFile != "":
	case c.UnitFile == "":
		steps = append(steps, hint.F("on %s, with its other flags: {k0s install controller --token-file %s}", on, token))
	default:
		steps = append(steps, hint.F("on %s, since k0s would otherwise begin a cluster of its own: {sed -i %s %s} && {systemctl daemon-reload}",
			on, "s|^ExecStart=[^ ]* controller|& --token-file="+token+"|", c.UnitFile))
	}
	return append(steps, c.CheckManifests(), hint.F("on %s: {k0s start}; %s", on, startNew))
}
