package cmdline

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/host/cmdline/shell"
	"etcd-steward/internal/host/conf"
)

// runtimes are the programs that start containers from the same options.
var runtimes = map[string]bool{"docker": true, "podman": true, "nerdctl": true}

// A ContainerRun is how a container is started.
type ContainerRun struct {
	Runtime    string // docker, podman
	Name       string
	mounts     []Mount  // Host is a volume's name unless it begins with a slash or a dot
	env        []option // in their order: the last one counts
	envFiles   []string
	compose    conf.Settings // variables for envFiles if compose reads them; nil if a runtime does
	passed     []string      // variables that take the value of the runtime's own environment
	inherits   bool          // all of them
	image      string
	entrypoint []conf.Argument
	command    []conf.Argument // after the image
	dir        string
	network    string
	ports      map[string]string // of the machine, by the container's
	unclear    string            // why the location of its files is unknown
}

// parseRun reads the options of `docker run`, the image and its command.
func parseRun(program string, args []conf.Argument) (run ContainerRun, err error) {
	of := program + " run"
	found, rest, err := runOptions.parse(of, args)
	if err != nil {
		return run, err
	}
	if len(rest) == 0 {
		return run, fmt.Errorf("%s has no image", of)
	}
	for _, o := range found {
		run.addOption(o.name, o.value)
	}
	run.Runtime, run.image, run.command = program, rest[0].Text, rest[1:]
	return run, nil
}

func (c *ContainerRun) addOption(name string, value conf.Argument) {
	switch name {
	case "v", "volume", "mount":
		if value.Unclear != "" {
			c.unclear = value.Unclear
		}
		if m, ok := parseMount(name, value.Text); ok {
			c.mounts = append(c.mounts, m)
		}
	case "e", "env":
		if strings.Contains(value.Text, "=") {
			c.env = append(c.env, option{name, value})
		} else {
			c.passed = append(c.passed, value.Text)
		}
	case "env-host":
		c.inherits = true
	case "env-file":
		c.envFiles = append(c.envFiles, value.Text)
	case "entrypoint":
		c.entrypoint = entrypointWords(value)
	case "w", "workdir":
		c.dir = value.Text
	case "name":
		c.Name = value.Text
	case "net", "network":
		c.network = value.Text
	case "p", "publish":
		c.publishPort(value.Text)
	}
}

// entrypointWords returns an entry point: one program, or podman's list in JSON.
func entrypointWords(value conf.Argument) []conf.Argument {
	var list []string
	if json.Unmarshal([]byte(value.Text), &list) != nil && value.Text != "" {
		list = []string{value.Text}
	}
	all := make([]conf.Argument, 0, len(list))
	for _, text := range list {
		value.Text = text
		all = append(all, value)
	}
	return all
}

// publishPort notes a port: [ADDRESS:]PORT:PORT.
func (c *ContainerRun) publishPort(text string) {
	parts := strings.Split(strings.TrimSuffix(text, "/tcp"), ":")
	if len(parts) < 2 {
		return
	}
	if c.ports == nil {
		c.ports = map[string]string{}
	}
	c.ports[parts[len(parts)-1]] = parts[len(parts)-2]
}

// parseMount reads a volume: /HOST:/INSIDE[:OPTIONS], a volume's name instead of /HOST, or
// type=bind,source=...,target=....
func parseMount(option, value string) (Mount, bool) {
	if option != "mount" {
		from, rest, _ := strings.Cut(value, ":")
		inside, _, _ := strings.Cut(rest, ":")
		return Mount{Host: from, Inside: path.Clean(inside)}, inside != ""
	}
	var m Mount
	kind := "volume"
	for field := range strings.SplitSeq(value, ",") {
		switch key, text, _ := strings.Cut(field, "="); key {
		case "type":
			kind = text
		case "source", "src":
			m.Host = text
		case "target", "dst", "destination":
			m.Inside = text
		}
	}
	ok := m.Host != "" && m.Inside != "" && kind != "tmpfs"
	m.Inside = path.Clean(m.Inside)
	return m, ok
}

// commandLine returns the entry point and the command, or the program that the image starts by itself.
func (c *ContainerRun) commandLine() []conf.Argument {
	if len(c.entrypoint) == 0 && (len(c.command) == 0 || strings.HasPrefix(c.command[0].Text, "-")) {
		return append([]conf.Argument{{Text: ImageProgram(c.image)}}, c.command...)
	}
	return slices.Concat(c.entrypoint, c.command)
}

// ImageProgram returns the program that an image starts by itself, by the image's name.
func ImageProgram(image string) string {
	name := imageName(image)
	if arch, ok := strings.CutPrefix(name, "etcd-"); ok &&
		slices.Contains([]string{"amd64", "arm64", "ppc64le", "s390x"}, arch) {
		return "etcd"
	}
	return name
}

// imageName returns the last part of an image's repository: etcd of quay.io/coreos/etcd:v3.5.9.
func imageName(image string) string {
	name, _, _ := strings.Cut(path.Base(image), "@")
	name, _, _ = strings.Cut(name, ":")
	return name
}

// FollowContainer returns the programs that run in a container. It sees no variables of the program that
// starts it, except for those passed to it.
func (r Resolver) FollowContainer(p Process, l Launch, run ContainerRun) ([]Process, error) {
	p.Mounts = r.locate(run.Runtime, l.Dir, run.mounts)
	p.Container, p.Image, p.Network, p.Ports = true, run.image, run.network, run.ports
	env := conf.Settings{}
	if run.inherits {
		maps.Copy(env, l.Env)
	}
	for _, file := range run.envFiles {
		if file == shell.OwnEnvironment {
			maps.Copy(env, l.Env)
			continue
		}
		r.readEnvFile(&p, file, env, run.compose)
	}
	source := ""
	if len(p.Files) > 0 {
		source = p.Files[0]
	}
	for _, name := range run.passed {
		if s, ok := l.Env[name]; ok {
			env[name] = s
		} else if l.Doubt != "" {
			env[name] = scriptVariable(name, "", l.Doubt, source)
		}
	}
	for _, o := range run.env {
		name, value, _ := strings.Cut(o.value.Text, "=")
		env[name] = scriptVariable(name, value, o.value.Unclear, o.value.Source)
	}
	inner := Launch{
		Given: conf.Given{
			Args: run.commandLine(), Env: env, Dir: path.Join("/", run.dir), DirUnclear: run.unclear,
		},
		depth: l.depth + 1,
	}
	if strings.Contains(run.image, "bitnami") && ImageProgram(run.image) == "etcd" {
		inner.Args = bitnamiArgs(inner.Args)
		if env["ETCD_DATA_DIR"].Value == "" { // the image has its own default
			env["ETCD_DATA_DIR"] = scriptVariable("ETCD_DATA_DIR", "/bitnami/etcd/data", "", source)
		}
	}
	return r.FollowImage(p, inner)
}

// bitnamiArgs skips the scripts of that image, which end with etcd and their own arguments.
func bitnamiArgs(args []conf.Argument) []conf.Argument {
	for len(args) > 0 && strings.HasPrefix(args[0].Text, "/opt/bitnami/scripts/etcd/") {
		if args = args[1:]; len(args) == 0 || strings.HasPrefix(args[0].Text, "-") {
			return append([]conf.Argument{{Text: "etcd"}}, args...)
		}
	}
	return args
}

// clients are programs in etcd's images that are no servers.
var clients = []string{"etcd", "etcdctl", "etcdutl", "cp", "mv", "cat", "ls", "sleep", "true", "tail", "tar"}

// FollowImage is Follow for the command line of a container. A program that cannot be inspected is an error
// if its image or its variables are those of an etcd.
func (r Resolver) FollowImage(p Process, l Launch) ([]Process, error) {
	all, err := r.Follow(p, l)
	if err != nil || len(all) > 0 {
		return all, err
	}
	program := ""
	if len(l.Args) > 0 {
		program = ProgramOf(l.Args[0].Text)
	}
	if shells[program] || slices.Contains(clients, program) {
		return nil, nil
	}
	server := NamedEtcd(imageName(p.Image))
	for _, flag := range []string{"data-dir", "listen-client-urls", "listen-peer-urls", "initial-cluster"} {
		_, set := l.Env[conf.FlagVariable(flag)]
		server = server || set
	}
	if !server {
		return nil, nil
	}
	return nil, &EtcdError{fmt.Errorf("cannot determine what %s runs in a container of %s", program, p.Image)}
}

// readEnvFile reads a file as container runtimes do, or as compose does, which interpolates variables.
func (r Resolver) readEnvFile(p *Process, file string, env, compose conf.Settings) {
	p.PlainFiles = append(p.PlainFiles[:len(p.PlainFiles):len(p.PlainFiles)], file)
	text, err := r.Read(file)
	if err != nil {
		r.NoteUnread(p, file, err)
		return
	}
	p.AddFiles(file)
	if compose != nil {
		maps.Copy(env, readDotEnv(text, file, compose))
		return
	}
	for _, a := range conf.PlainEnvFile(text) {
		env[a.Name] = conf.Setting{
			Value: a.Value, Source: file, Origin: conf.Origin{Kind: conf.InPlainFile, Name: a.Name},
		}
	}
}

// NoteUnread reports a file with settings that could not be read. Only if it exists, it leaves settings
// unclear.
func (r Resolver) NoteUnread(p *Process, file string, err error) {
	r.Report(file, err)
	if !conf.IsMissing(err) {
		p.Unclear = fmt.Errorf("read %s: %w", file, err)
	}
}

// options are the known options of a command, and whether they take a value: "-v" and "--volume" do, "--rm"
// does not.
type options map[string]bool

func newOptions(values, toggles string) options {
	o := options{}
	for name := range strings.FieldsSeq(values) {
		o[name] = true
	}
	for name := range strings.FieldsSeq(toggles) {
		o[name] = false
	}
	return o
}

// runOptions are those of docker, podman and nerdctl run and create. TestOptions compares them with the help
// of these programs; options in the second paragraphs are hidden, or came with later releases.
var runOptions = newOptions(`
	a add-host annotation arch attach authfile blkio-weight blkio-weight-device c cap-add cap-drop
	cgroup-conf cgroup-parent cgroupns cgroups chrootdirs cidfile conmon-pidfile cpu-period cpu-quota
	cpu-rt-period cpu-rt-runtime cpu-shares cpus cpuset-cpus cpuset-mems detach-keys device
	device-cgroup-rule device-read-bps device-read-iops device-write-bps device-write-iops dns
	dns-option dns-search domainname e entrypoint env env-file env-merge expose gidmap gpus group-add h
	health-cmd health-interval health-on-failure health-retries health-start-period health-timeout
	hostname hostuser image-volume init-path ip ip6 ipc isolation kernel-memory l label label-file link
	link-local-ip log-driver log-opt m mac-address memory memory-reservation memory-swap
	memory-swappiness mount name network network-alias oom-score-adj os p passwd-entry personality pid
	pidfile pids-limit platform pod pod-id-file preserve-fds publish pull requires restart runtime
	sdnotify seccomp-policy secret security-opt shm-size stop-signal stop-timeout storage-opt subgidname
	subuidname sysctl systemd timeout tmpfs tz u uidmap ulimit umask unsetenv user userns uts v variant
	volume volume-driver volumes-from w workdir

	net net-alias dns-opt signature-policy cpu-count cpu-percent io-maxbandwidth io-maxiops group-entry
	health-start-interval health-startup-cmd health-startup-interval health-startup-retries
	health-startup-success health-startup-timeout health-log-destination health-max-log-count
	health-max-log-size preserve-fd rdt-class retry retry-delay shm-size-systemd decryption-key cert-dir
	blkio-cgroup snapshotter`,
	`P d detach disable-content-trust env-host help http-proxy i init interactive no-healthcheck no-hosts
	oom-kill-disable passwd privileged publish-all q quiet read-only read-only-tmpfs replace rm rmi
	rootfs sig-proxy t tls-verify tty unsetenv-all

	no-hostname use-api-socket`)

// clientOptions are those of docker, podman and nerdctl before the command.
var clientOptions = newOptions(`
	H c cgroup-manager config conmon connection context events-backend hooks-dir host identity l
	log-level namespace network-cmd-path network-config-dir root runroot runtime runtime-flag ssh
	storage-driver storage-opt tlscacert tlscert tlskey tmpdir url volumepath

	n a address data-root snapshotter cni-path cni-netconfpath hosts-dir host-gateway-ip module out
	transient-store imagestore tls-ca tls-cert tls-key`,
	`D debug help noout r remote syslog tls tlsverify v version

	debug-full experimental insecure-registry`)

// composeOptions are those of docker compose and its command up.
var composeOptions = newOptions(`
	f file p project-name project-directory profile env-file ansi progress parallel H host context c
	log-level scale t timeout exit-code-from attach no-attach pull wait-timeout`,
	`d detach build no-build no-deps force-recreate always-recreate-deps no-recreate no-start
	remove-orphans abort-on-container-exit abort-on-container-failure V renew-anon-volumes no-color
	no-log-prefix quiet-pull timestamps wait w watch y yes menu compatibility dry-run all-resources
	verbose quiet-build`)

// startOptions are those of docker and podman start, logs, attach and wait.
var startOptions = newOptions(
	"detach-keys checkpoint checkpoint-dir filter tail n since until interval i condition",
	"a attach interactive sig-proxy all f follow t timestamps details no-stdin l latest names color")

// rktOptions are those of rkt and rkt run, before and after the image.
var rktOptions = newOptions(`
	dir insecure-options local-config system-config user-config cpu cpu-shares annotation caps-remove
	caps-retain cap-remove cap-retain dns dns-domain dns-opt dns-search environment exec group
	hosts-entry hostname memory mount name oom-score-adjust pod-manifest port pull-policy seccomp
	set-env set-env-file signature stage1-from-dir stage1-hash stage1-name stage1-path stage1-url
	supplementary-gids user user-annotation user-label uuid-file-save volume working-dir stdin stdout
	stderr stage1-image ip`,
	`debug trust-keys-from-https inherit-env interactive mds-register net no-overlay private-users
	readonly-rootfs insecure-skip-verify store-only no-store cpuprofile memprofile`)

// An option is one that a command line has.
type option struct {
	name  string
	value conf.Argument
}

// parse reads options up to the first other word, and returns the rest. An unknown option is an error, since
// it may take the next word, unless o has "*".
func (o options) parse(of string, args []conf.Argument) (found []option, rest []conf.Argument,
	err error,
) {
	for len(args) > 0 {
		arg := args[0]
		switch {
		case arg.Many:
			return found, args, fmt.Errorf("the options of %s depend on %s", of, arg.Unclear)
		case arg.Text == "--":
			return found, args[1:], nil
		case !strings.HasPrefix(arg.Text, "-") || arg.Text == "-":
			return found, args, nil
		}
		args = args[1:]
		long, isLong := strings.CutPrefix(arg.Text, "--")
		// -it, -v/a:/b, -e=A=b, --name=a, -n/path
		for names := arg.Text[1:]; names != ""; {
			name, value, given := names[:1], strings.TrimPrefix(names[1:], "="), len(names) > 1
			dash := "-"
			if names = names[1:]; isLong {
				dash = "--"
				name, value, given = strings.Cut(long, "=")
			}
			takes, known := o[name]
			if _, any := o["*"]; !known && !any {
				return found, args, fmt.Errorf("unknown option %s%s of %s", dash, name, of)
			}
			arg.Text = value
			if takes && !given {
				if len(args) == 0 {
					return found, nil, fmt.Errorf("option %s%s of %s has no value", dash, name, of)
				}
				arg, args = args[0], args[1:]
			}
			found = append(found, option{name, arg})
			if takes || isLong || strings.HasPrefix(names, "=") || strings.HasPrefix(names, "/") {
				break
			}
		}
	}
	return found, nil, nil
}
