// Kubelet is a stand-in for the kubelet, for tests on machines without containers. It runs the static pods of
// /etc/kubernetes/manifests as plain processes, so that what moves, edits and removes manifests can be tested
// against something that reacts to them as a kubelet does:
//
//   - a manifest that appears is run; one that is removed is stopped (SIGTERM, and SIGKILL after
//     terminationGracePeriodSeconds); one whose content changes is stopped and run again. Only files that
//     begin with a dot, and directories, are ignored: a copy with any other name is a manifest, too;
//   - of several files with one pod, the last by name is run. When one of them changes, the pod is stopped at
//     once and is back when the directory is read again (-file-check-frequency, 20 s);
//   - with -api, static pods are neither stopped nor replaced until that API server has answered once, as
//     with a real kubelet that has a kubeconfig. After a restart it runs a changed pod beside the old one;
//   - a manifest that becomes unreadable changes nothing (a real kubelet stops its pod within 20 s);
//   - a container that exits is started again, after a growing pause;
//   - hostPath volumes that are mounted at another path are mounted there, for that container alone, and
//     created if their type says so;
//   - with -pod-logs, each start of a container named etcd writes a file of its own there, without the
//     runtime's prefix on its lines. All other output is this program's own;
//   - pods survive the kubelet's own exit and restart, as containers do (its unit must say KillMode=process).
//
// It does not pull images (a command is looked up in PATH on the host), isolate or probe anything, run init
// containers or containers that complete, honour resources or security contexts, report to an API server, or
// serve anything. It polls every 200 ms, where a real kubelet is notified by the kernel, and its pauses are
// shorter.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == containerArg {
		fmt.Fprintln(os.Stderr, "kubelet:", enter(os.Args[2:]))
		os.Exit(126)
	}
	manifests := flag.String("manifests", "/etc/kubernetes/manifests", "directory of static pods")
	state := flag.String("state", "/run/kubelet-stand-in", "directory that says what runs")
	poll := flag.Duration("file-check-frequency", 20*time.Second, "how often the directory is read again")
	api := flag.String("api", "",
		"HOST:PORT of an API server that must have answered once before static pods are stopped")
	logs := flag.String("pod-logs", "", "directory for the output of etcd's containers")
	flag.Parse()
	log.SetFlags(0)
	k, err := newKubelet(*manifests, *state)
	if err != nil {
		log.Fatal(err)
	}
	k.poll, k.api = *poll, *api
	k.logs = *logs
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM, syscall.SIGINT)
	for tick := time.Tick(interval); ; {
		k.sync()
		select {
		case <-tick:
		case <-k.moved:
		case <-end:
			return
		}
	}
}
