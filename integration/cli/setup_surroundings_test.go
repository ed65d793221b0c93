package cli

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// directives239 are the directives of the units that systemd 239 knows. All others are left out.
const directives239 = `Description Documentation Wants After Before PartOf StopWhenUnneeded RequiresMountsFor
StartLimitIntervalSec WantedBy Type NotifyAccess ExecStart ExecStartPre ExecReload Restart RestartSec
RemainAfterExit TimeoutStartSec TimeoutStopSec KillMode WatchdogSec User Group UMask Environment
EnvironmentFile (Cache|State|Configuration|Runtime)Directory(Mode)? CPUSchedulingPolicy Nice CPUWeight
IOWeight OOMScoreAdjust TasksMax MemoryMax LimitCORE CapabilityBoundingSet AmbientCapabilities
NoNewPrivileges Protect(System|Home|ControlGroups|KernelModules|KernelTunables) ReadWritePaths
Private(Tmp|Mounts|Devices|Users) DevicePolicy Restrict(AddressFamilies|Namespaces|Realtime) LockPersonality
MemoryDenyWriteExecute KeyringMode RemoveIPC SystemCall(Architectures|Filter|ErrorNumber) OnActiveSec
OnUnitInactiveSec RandomizedDelaySec PathChanged Unit`

// systemctl239 lets systemd load only those directives, no line with a specifier, and none of the variables
// of version 240. Unless KEEP is empty, the files then get their lines back, as on a real machine.
var systemctl239 = `#!/bin/sh -e
case $1 in daemon-reload | enable) ;; *) exec /usr/bin/systemctl "$@" ;; esac
cd /etc/systemd/system
tar -cf /root/units.tar steward*
find steward* -type f | xargs sed -i -E -e '/%/d' \
	-e '/^\[Service/a UnsetEnvironment=STATE_DIRECTORY CACHE_DIRECTORY RUNTIME_DIRECTORY' \
	-e '/^(\[|(` + strings.Join(strings.Fields(directives239), "|") + `)=)/!d'
/usr/bin/systemctl "$@"
[ -z "${KEEP-1}" ] || tar -xf /root/units.tar
`

// encryptingProxy is the only way to a store, and denies writes without the header for encryption.
func encryptingProxy(t *testing.T, host string, s3 *lab.S3) string {
	l, err := net.Listen("tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	pass := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Host = strings.TrimPrefix(s3.Endpoint, "http://") },
		Transport: &http.Transport{DisableCompression: true},
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && r.Header.Get("X-Amz-Server-Side-Encryption") != "AES256" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		pass.ServeHTTP(w, r)
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return "http://" + l.Addr().String()
}

// TestSetupSurroundings sets a master up under systemd 239, behind a proxy, for a bucket that demands
// encryption. It also names directories with the traps of NFS.
func TestSetupSurroundings(t *testing.T) {
	lab.System(t)
	t.Parallel()
	n := machines.Start(t, machines.Options{})
	machines.Etcd(t, n, machines.EtcdOptions{})
	s3, m := lab.StartS3(t, lab.S3Options{PlainHTTP: true}), n.Machine("m1")
	m.InstallSteward(t)
	refuseShares(t, m)
	m.WriteFile(t, "/usr/local/sbin/systemctl", systemctl239, 0o755, "")
	proxy := "http_proxy=" + encryptingProxy(t, n.HostIP, s3)
	command := fmt.Sprintf("%s AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s steward setup --yes --store %s "+
		"--s3-endpoint http://%s:1 --new-identity /root/id", proxy, s3.Access, s3.Secret, s3.URL(), m.IP)
	wantShell(t, m, 1, "set s3.sse", command)
	wantShell(t, m, 0, "--join .*--s3-sse AES256", command+" --s3-sse aes256")
	wantUnchanged(t, m, "steward setup")
	wantShell(t, m, 0, "sse: AES256", "steward setup --card")

	const works = `test ! -e /run/credentials/stewardd.service/etcd-key
cmp /run/stewardd-secrets/etcd-key /etc/ssl/etcd/ssl/admin-m1-key.pem
stat -c %a:%U:%G /run/stewardd-secrets
systemctl start steward-kit steward-renew
find /var/cache/steward /var/lib/steward -name signing-key`
	const want = "^750:root:steward\n/var/lib/steward/signing-key\n$"
	wantShell(t, m, 0, want, "exec 2>/dev/null; "+works)

	m.Script(t, "KEEP= systemctl daemon-reload; echo generic://127.0.0.1:1/new > /root/urls\n"+
		"install -m 600 /root/urls /etc/steward/credentials/notify-urls")
	lab.Eventually(t, time.Minute, "the daemon restarts with a new credential", func() error {
		return m.Run(t.Context(), "sh", "-ec",
			"cmp /root/urls /run/stewardd-secrets/notify-urls; systemctl is-active stewardd").Err()
	})
	wantShell(t, m, 0, want, works)
	wantShell(t, m, 0, "proxy.env", "steward setup --undo --yes")
	lab.Eventually(t, time.Minute, "the copies are removed", func() error {
		return m.Run(t.Context(), "test", "!", "-e", "/run/stewardd-secrets").Err()
	})
}

// refuseShares imitates root_squash by root without capabilities, and follows the advice on another UID.
func refuseShares(t *testing.T, m *machines.Machine) {
	t.Helper()
	const setup = "steward setup --no-encryption --yes --store /srv/share"
	m.Script(t, "mkdir -p /srv/share/main/coordination/daemons; chown -R 4711 /srv/share; chmod 700 /srv/share")
	wantShell(t, m, 4, "no_root_squash", "setpriv --bounding-set -dac_override "+setup)
	wantShell(t, m, 4, "no_root_squash", "setpriv --bounding-set -chown "+setup+"2")
	out := wantShell(t, m, 4, "same UID", setup+" 2>&1")
	m.Script(t, regexp.MustCompile("systemctl stop .*").FindString(out))
	wantShell(t, m, 0, "dry run(.|\n)*\nmain\n$", setup+" --dry-run; ls -A /srv/share")
}
