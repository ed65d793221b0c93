package cmdline

import (
	"fmt"
	"strings"

	"etcd-steward/internal/host/conf"
)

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
