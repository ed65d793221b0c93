package host

import (
	"os/exec"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
)

type files = map[string]string

func machineWith(t *testing.T, all files) string {
	t.Helper()
	root := t.TempDir()
	fixture.Put(t, root, "proc/self/.keep", "")
	fixture.Put(t, root, "etc/systemd/system/etcd.service",
		"[Service]\nExecStart=/usr/bin/etcd --data-dir=/var/lib/etcd\n")
	for name, text := range all {
		fixture.Put(t, root, name, text)
	}
	return root
}

// verdict returns "refused", "warned" or "", and the command that is advised.
func verdict(t *testing.T, root string) (kind, command string) {
	t.Helper()
	m := Detect(root)
	e, err := m.Etcd("etcd")
	if err != nil {
		t.Fatal(err)
	}
	warnings, err := CheckStarters(m, e)
	switch {
	case fail.ExitCode(err) == fail.Unsafe && len(warnings) == 0:
		_, command, _ = strings.Cut(fail.AdviceOf(err).String(), "command: ")
		return "refused", command
	case err == nil && len(warnings) == 1:
		_, command, _ = strings.Cut(warnings[0], "to disable it: ")
		return "warned", command
	case err != nil || len(warnings) > 0:
		t.Fatalf("got %q, %v, want at most one finding", warnings, err)
	}
	return "", ""
}

func container(policy, data string) files {
	return files{
		"var/lib/docker/containers/a/hostconfig.json": `{"RestartPolicy": {"Name": "` + policy + `"}}`,
		"var/lib/docker/containers/a/config.v2.json": `{"Name": "/etcd1", "Path": "/usr/local/bin/etcd",
			"Args": ["--data-dir=/data"], "MountPoints": {"/data": {"Source": "` + data + `"}}}`,
	}
}

func TestCheckStarters(t *testing.T) {
	const timer, update = "etc/systemd/system/k8s-certs-renew.timer", "docker update --restart=no etcd1"
	for name, c := range map[string]struct {
		files         files
		kind, command string
	}{
		"nothing":            {},
		"restart always":     {container("always", "/var/lib/etcd"), "refused", update},
		"restart on failure": {container("on-failure", "/var/lib/etcd"), "warned", update},
		"no restart":         {files: container("no", "/var/lib/etcd")},
		"another etcd":       {files: container("always", "/var/lib/etcd-tenant")},
		"disabled timer":     {files: files{timer: "[Timer]"}},
		"enabled timer": {files{
			timer: "[Timer]",
			"etc/systemd/system/multi-user.target.wants/k8s-certs-renew.timer": "-> /" + timer,
		}, "warned", "systemctl disable --now k8s-certs-renew.timer"},
		"running upgrade": {files{"proc/7/cmdline": "kubeadm\x00upgrade\x00node\x00"}, "refused", "kill 7"},
		"a user pretends": {files: files{
			"proc/7/cmdline": "kubeadm\x00upgrade\x00", "proc/7/status": "Name:\tsh\nUid:\t1000\t1000\n",
		}},
		"a pod pretends": {files: files{
			"proc/7/cmdline": "kubeadm\x00upgrade\x00", "proc/7/status": "Uid:\t0\t0\nNSpid:\t7\t1\n",
		}},
		"another kubeadm": {files: files{"proc/7/cmdline": "kubeadm\x00token\x00list\x00"}},
		"rollback copy": {
			files{"etc/kubernetes/tmp/kubeadm-backup-etcd-2026/.keep": ""},
			"warned", "mv /etc/kubernetes/tmp/kubeadm-backup-etcd-* /root/",
		},
		"unknown unit": {
			files{"etc/systemd/system/etcd-old.service": "[Service]\nExecStart=/opt/launch\n"},
			"warned", "systemctl disable --now etcd-old.service",
		},
	} {
		if kind, command := verdict(t, machineWith(t, c.files)); kind != c.kind || command != c.command {
			t.Errorf("%s: got %q, %q, want %q, %q", name, kind, command, c.kind, c.command)
		}
	}
}

// TestJobStarters judges lines of cron and monit. After the advised command, nothing is found.
func TestJobStarters(t *testing.T) {
	const cron, monit = "etc/cron.d/it's mine", "etc/monit/conf.d/etcd"
	for _, c := range [][3]string{
		{cron, "* * * * * root pgrep -f /usr/bin/etcd || systemctl restart etcd", "warned"},
		{cron, "@reboot etcd nohup /usr/bin/etcd >/var/log/etcd 2>&1", "refused"},
		{cron, "*/5 * * * * root /opt/watchdog", "refused"},
		{cron, "0 * * * * root cp /root/etcd.yaml /etc/kubernetes/manifests/ 2>/dev/null", "refused"},
		{cron, "0 * * * * root cp /etc/kubernetes/manifests/etcd.yaml /root/", ""},
		{cron, "0 * * * * etcd etcdctl snapshot save /backup/etcd", ""},
		{cron, "0 * * * * root systemctl start etcd-backup; /usr/bin/etcd --version", ""},
		{"etc/cron.daily/save", "tar -cf /backup/bin.tar \\\n  /usr/local/bin/etcd \\\n  /etc", ""},
		{"etc/cron.daily/watch", "nohup \\\n  /usr/local/bin/etcd", "refused"},
		{"var/spool/cron/crontabs/root", "* * * * * docker start etcd1", "refused"},
		{"var/spool/cron/crontabs/mallory", "* * * * * /usr/bin/etcd", ""},
		{monit, `check process etcd matching "/usr/bin/etcd"`, ""},
		{monit, `  start program = "/bin/systemctl start etcd.service"`, "warned"},
		{monit, `  start program = "/etc/init.d/etcd start" with timeout 60 seconds`, "warned"},
		{monit, `  stop program = "/etc/init.d/etcd stop"`, ""},
		{monit, `  start program = "/bin/sh -c 'etcd --config-file /etc/etcd.yml &'"`, "refused"},
		{monit, `  if failed port 2379 then exec "/opt/watchdog"`, "refused"},
	} {
		root := machineWith(t, files{
			c[0]:           "# jobs\n" + c[1] + "\n",
			"opt/watchdog": "#!/bin/sh\nif ! pidof etcd; then\n\tetcd \\\n --name m1 &\nfi\n",
		})
		kind, command := verdict(t, root)
		if kind != c[2] {
			t.Errorf("%s: got %q, want %q", c[1], kind, c[2])
		}
		command = strings.NewReplacer("/etc/", root+"/etc/", "/var/", root+"/var/", " && monit reload", "").
			Replace(command)
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", command).CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", command, err, out)
		}
		if kind, _ := verdict(t, root); kind != "" {
			t.Errorf("%s: still %s after %s", c[1], kind, command)
		}
	}
}
