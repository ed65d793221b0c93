package cmdline

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/host/conf"
)

// A wrapper is a program that runs the command after its own options.
type wrapper struct {
	values string // options that take a value
	skip   int    // words of its own before the command
}

// wrappers run another program, and change nothing that matters here.
var wrappers = map[string]wrapper{
	"catatonit":       {},
	"cgexec":          {"g", 0},
	"chpst":           {"u U e / n l L m d o p f c r t", 0},
	"chrt":            {"T P D", 1},
	"doas":            {"u C", 0},
	"dumb-init":       {"r rewrite", 0},
	"envdir":          {"", 1},
	"exec":            {},
	"faketime":        {"", 1},
	"flock":           {"w E timeout", 1},
	"gosu":            {"", 1},
	"ionice":          {"c n class classdata", 0},
	"ip":              {"n netns", 3},
	"nice":            {"n adjustment", 0},
	"nohup":           {},
	"nsenter":         {"t", 0},
	"numactl":         {"i N m C l p interleave cpunodebind membind physcpubind localalloc preferred", 0},
	"prlimit":         {"p o", 0},
	"runuser":         {"u g G s c user group shell command", 0},
	"sdnotify-proxy":  {"", 1},
	"setpriv":         {"reuid regid groups inh-caps ambient-caps bounding-set", 0},
	"setsid":          {},
	"setuidgid":       {"", 1},
	"softlimit":       {"a c d f l m o p r s t", 0},
	"stdbuf":          {"i o e input output error", 0},
	"su":              {"g G s c group shell command", 0},
	"su-exec":         {"", 1},
	"sudo":            {"u g h p r t C T user group host prompt", 0},
	"systemd-cat":     {"t p identifier priority stderr-priority", 0},
	"systemd-inhibit": {"what who why mode", 0},
	"taskset":         {"", 1},
	"time":            {"f o", 0},
	"timeout":         {"k s kill-after signal", 1},
	"tini":            {"p e", 0},
	"unbuffer":        {},
	"unshare":         {},
}

func (r Resolver) followWrapper(p Process, l Launch, program string, by wrapper) ([]Process, error) {
	found, rest, err := newOptions(by.values, "*").parse(program, l.Args)
	if err != nil {
		return nil, aboutEtcd(l.text(), err)
	}
	l.Args = rest
	user := program == "su" || program == "runuser"
	for _, o := range found {
		if user && (o.name == "c" || o.name == "command") {
			return r.followScript(p, l, o.value.Text, o.value.Source, nil)
		}
	}
	if user && len(l.Args) > 0 { // su [-] USER -c TEXT
		for i, a := range l.Args[:len(l.Args)-1] {
			if a.Text == "-c" || a.Text == "--command" {
				return r.followScript(p, l, l.Args[i+1].Text, l.Args[i+1].Source, nil)
			}
		}
		if program == "su" {
			return nil, nil
		}
	}
	l.Args = l.Args[min(by.skip, len(l.Args)):]
	if program == "sudo" || program == "doas" {
		return r.followEnv(p, l) // they take variables, too
	}
	return r.Follow(p, l)
}

// followEnv follows env(1), which sets variables.
func (r Resolver) followEnv(p Process, l Launch) ([]Process, error) {
	env := maps.Clone(l.Env)
	if env == nil {
		env = conf.Settings{}
	}
	for ; len(l.Args) > 0; l.Args = l.Args[1:] {
		a := l.Args[0]
		name, value, assigned := strings.Cut(a.Text, "=")
		switch {
		case slices.Contains([]string{"-i", "-", "--ignore-environment"}, a.Text):
			env, l.Doubt = conf.Settings{}, ""
		case (a.Text == "-u" || a.Text == "--unset") && len(l.Args) > 1:
			l.Args = l.Args[1:]
			delete(env, l.Args[0].Text)
		case (a.Text == "-C" || a.Text == "--chdir") && len(l.Args) > 1:
			l.Args = l.Args[1:]
			l.Dir = path.Join(l.Dir, l.Args[0].Text)
		case a.Text == "-S" || a.Text == "--split-string":
			return nil, fmt.Errorf("option %s of env is not supported", a.Text)
		case strings.HasPrefix(a.Text, "-"):
		case assigned && !strings.Contains(name, "/"):
			env[name] = scriptVariable(name, value, a.Unclear, a.Source)
		default:
			l.Env = env
			return r.Follow(p, l)
		}
	}
	return nil, nil
}

// scriptVariable is a variable that steward does not rewrite.
func scriptVariable(name, value, unclear, file string) conf.Setting {
	return conf.Setting{
		Value: value, Unclear: unclear, Source: file,
		Origin: conf.Origin{Kind: conf.InScript, Name: name},
	}
}

// followDaemon follows start-stop-daemon, as init scripts use it.
func (r Resolver) followDaemon(p Process, l Launch) ([]Process, error) {
	var program []conf.Argument
	for i, a := range l.Args {
		name, value, given := strings.Cut(a.Text, "=")
		starts := slices.Contains([]string{"--exec", "-x", "--startas", "-a"}, name)
		switch {
		case a.Text == "--stop" || a.Text == "-K":
			return nil, nil
		case a.Text == "--":
			l.Args = append(program, l.Args[i+1:]...)
			return r.Follow(p, l)
		case starts && given:
			a.Text = value
			program = []conf.Argument{a}
		case starts && i+1 < len(l.Args):
			program = []conf.Argument{l.Args[i+1]}
		}
	}
	l.Args = program
	return r.Follow(p, l)
}

// coreOS is the wrapper of CoreOS and Flatcar, if its script cannot be read: it runs a container with the
// unit's variables, and with the data in ETCD_DATA_DIR.
func coreOS(p Process, l Launch) Process {
	l.Env = maps.Clone(l.Env)
	tag, url := l.Env["ETCD_IMAGE_TAG"].Value, l.Env["ETCD_IMAGE_URL"].Value
	if url == "" {
		url = "quay.io/coreos/etcd"
	}
	if p.Image = l.Env["ETCD_IMAGE"].Value; p.Image == "" {
		p.Image = strings.TrimSuffix(url+":"+tag, ":")
	}
	if data := l.Env["ETCD_DATA_DIR"]; data.Value != "" {
		p.Mounts = append(p.Mounts, Mount{Host: path.Clean(data.Value), Inside: "/var/lib/etcd"})
		l.Env["ETCD_DATA_DIR"] = scriptVariable("ETCD_DATA_DIR", "/var/lib/etcd", data.Unclear, data.Source)
	}
	if _, named := conf.EtcdFlags(l.Args)["name"]; named {
		delete(l.Env, "ETCD_NAME") // etcd refuses to start with both
	}
	certificates := Mount{Host: "/etc/ssl/certs", Inside: "/etc/ssl/certs"}
	if dir := l.Env["ETCD_SSL_DIR"].Value; dir != "" {
		certificates.Host = path.Clean(dir)
	}
	p.Mounts = append(p.Mounts, certificates)
	l.Dir, l.DirUnclear = "/", ""
	p.Program, p.Container, p.Fixed, p.Launch = "etcd", true, true, l
	return p
}
