package guest

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// agentPort is where a guest offers a shell. Only the bridge of its test leads there.
const agentPort = "9999"

// installAgent prepares a machine for its boot as a guest.
func installAgent(t lab.T, m *machines.Machine) {
	t.Helper()
	m.WriteFile(t, "/etc/systemd/system/agent.socket", `[Socket]
ListenStream=`+agentPort+`
Accept=yes
[Install]
WantedBy=sockets.target
`, 0o644, "")
	m.WriteFile(t, "/etc/systemd/system/agent@.service", `[Service]
ExecStart=-/bin/sh
StandardInput=socket
StandardError=null
Environment=HOME=/root USER=root LANG=C.UTF-8
`, 0o644, "")
	// An fsync of the journal would also commit what the program under test has not synced.
	m.WriteFile(t, "/etc/systemd/journald.conf.d/volatile.conf", "[Journal]\nStorage=volatile\n", 0o644, "")
	m.Script(t, `systemctl enable -q --no-reload agent.socket
		systemctl mask -q --no-reload serial-getty@ttyS0 systemd-logind systemd-random-seed modprobe@.service`)
}

// request runs a command, and prints its exit code, its output and its errors with a NUL after each.
const request = `%s </dev/null >/run/out.$$ 2>/run/err.$$; printf '%%d\0' $?; ` +
	`cat /run/out.$$; printf '\0'; cat /run/err.$$; printf '\0'; exit` + "\n"

// Run runs a command as root in the guest, and waits for it. Its output must be text. The end of ctx or a
// power cut ends the wait, with the exit code -1; ctx does not end the command.
func (g *Guest) Run(ctx context.Context, args ...string) machines.Result {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
	}
	answer, err := g.askAgent(ctx, fmt.Sprintf(request, strings.Join(words, " ")))
	if parts := strings.Split(string(answer), "\x00"); len(parts) == 4 {
		r := machines.Result{Stdout: parts[1], Stderr: parts[2]}
		if _, err = fmt.Sscan(parts[0], &r.Code); err == nil {
			return r
		}
	}
	return machines.Result{Stderr: fmt.Sprintf("the guest answered %q: %v", answer, err), Code: -1}
}

func (g *Guest) askAgent(ctx context.Context, line string) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(g.machine.IP, agentPort))
	if err != nil {
		return nil, err
	}
	off := g.qemu.Done()
	go func() {
		select {
		case <-off:
		case <-ctx.Done():
		}
		_ = conn.Close()
	}()
	if _, err := io.WriteString(conn, line); err != nil {
		return nil, err
	}
	return io.ReadAll(conn)
}

// Script runs a shell script, which must succeed, and returns its standard output.
func (g *Guest) Script(t lab.T, text string) string {
	t.Helper()
	r := g.Run(t.Context(), "sh", "-euc", text)
	if err := r.Err(); err != nil {
		t.Fatalf("%s in the guest: %v", text, err)
	}
	return r.Stdout
}
