package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"etcd-steward/integration/lab"
)

// memberProgram is the name under which the demo starts itself as a member. A process of its own can be
// killed, which an etcd inside the demo could not.
const memberProgram = "demo-etcd"

const memberConfig = `name: %[1]s
data-dir: %[1]s
listen-client-urls: %[2]s
advertise-client-urls: %[2]s
listen-peer-urls: %[3]s
initial-advertise-peer-urls: %[3]s
initial-cluster: %[4]s
log-level: error
`

// serveMember runs the embedded etcd until it fails.
func serveMember(configFile string) error {
	config, err := embed.ConfigFromFile(configFile)
	if err != nil {
		return err
	}
	// No power is cut here, and a slow disk would dominate the demo's time and the findings of health.
	config.UnsafeNoFsync, config.BackendBatchInterval = true, time.Second
	etcd, err := embed.StartEtcd(config)
	if err != nil {
		return err
	}
	select {
	case err := <-etcd.Err():
		return err
	case <-etcd.Server.StopNotify():
		return errors.New("etcd has stopped")
	}
}

// A member's name is also that of its data directory.
type member struct {
	name, clientURL, peerURL string
	process                  *lab.Process
	client                   *clientv3.Client
}

func (d *demo) createCluster() {
	var peers []string
	for _, name := range []string{"m1", "m2", "m3"} {
		m := &member{name: name, clientURL: "http://" + lab.FreeAddr(d), peerURL: "http://" + lab.FreeAddr(d)}
		d.members, peers = append(d.members, m), append(peers, name+"="+m.peerURL)
	}
	for _, m := range d.members {
		d.writeFile(m.name+".yaml",
			fmt.Sprintf(memberConfig, m.name, m.clientURL, m.peerURL, strings.Join(peers, ",")))
	}
	d.startMembers()
}

// startMembers returns when every member answers through a quorum.
func (d *demo) startMembers() {
	for _, m := range d.members {
		cmd := d.command("/proc/self/exe", m.name+".yaml")
		cmd.Args[0] = memberProgram
		m.process = lab.Start(d.T, m.name, cmd)
	}
	for _, m := range d.members {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.clientURL}, Logger: zap.NewNop()})
		d.must(err)
		d.Cleanup(func() { _ = client.Close() })
		m.client = client
		lab.Eventually(d, patience, m.name+" answers", func() error {
			d.mustRun(m.process)
			ctx, cancel := context.WithTimeout(d.Context(), time.Second)
			defer cancel()
			_, err := client.Get(ctx, orderPrefix)
			return err
		})
	}
}

func (d *demo) destroyCluster() {
	for _, m := range d.members {
		_ = m.client.Close()
		m.process.Kill()
		d.must(os.RemoveAll(filepath.Join(d.dir, m.name)))
	}
}

// command returns a child that ends with the demo, even if that is killed. Ctrl-C reaches only the demo.
func (d *demo) command(path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(d.Context(), path, args...)
	cmd.Dir, cmd.SysProcAttr = d.dir, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// mustRun cuts the wait for a server short if it has ended.
func (d *demo) mustRun(p *lab.Process) {
	if p.Ended() {
		d.Fatalf("demo: %s ended: %v", p.Name, p.Err())
	}
}

func (d *demo) writeFile(name, text string) {
	d.must(os.WriteFile(filepath.Join(d.dir, name), []byte(text), 0o600))
}
