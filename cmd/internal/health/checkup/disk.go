package checkup

import (
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/store"
	"etcd-steward/internal/address"
)

// usualDataDir is that of kubeadm, kubespray and etcd's packages.
const usualDataDir = "/var/lib/etcd"

// sharedDataDir returns the data directory of this machine's member if the store and all its copies are on
// the same file system, else "".
func (k *Checkup) sharedDataDir() string {
	stores := []string{store.Directory(k.Config.Store)}
	for _, cp := range k.Config.Stores().Spares() {
		stores = append(stores, store.Directory(cp.Store))
	}
	if k.Machine == nil || slices.Contains(stores, "") {
		return ""
	}
	for _, endpoint := range k.Cluster.Endpoints {
		dir := k.dataDirAt(endpoint)
		if dir != "" && !slices.ContainsFunc(stores, func(s string) bool { return !onOneDevice(s, dir) }) {
			return dir
		}
	}
	return ""
}

// dataDirAt returns the data directory of the member at an endpoint; "" if that is elsewhere, or unknown.
func (k *Checkup) dataDirAt(endpoint string) string {
	if e := k.Machine.EtcdAt([]string{endpoint}); e != nil {
		dir, _ := e.DataDir()
		return dir
	}
	if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil || !address.IsHere(endpoint) {
		return ""
	}
	if dir := openDataDir(u.Port()); dir != "" || u.Port() != defaultPort {
		return dir
	}
	return usualDataDir // stewardd's unit can read neither root's manifests nor other users' processes
}

const defaultPort = "2379"

var listenFlag = regexp.MustCompile(`-listen-client-urls[=\x00]([^\x00]*)`)

// openDataDir returns the data directory of an etcd that was started by hand, by the database that it has
// open.
func openDataDir(port string) string {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	network, _ := os.Readlink("/proc/self/ns/net")
	for _, p := range processes {
		if name, _ := os.ReadFile(p + "/comm"); !strings.HasPrefix(string(name), "etcd") {
			continue
		}
		if its, _ := os.Readlink(p + "/ns/net"); its != network { // there, the port is another one
			continue
		}
		args, _ := os.ReadFile(p + "/cmdline")
		listens := ":" + defaultPort
		if m := listenFlag.FindSubmatch(args); m != nil {
			listens = string(m[1])
		}
		if !strings.Contains(listens+",", ":"+port+",") {
			continue
		}
		open, _ := filepath.Glob(p + "/fd/*")
		for _, fd := range open {
			file, _ := os.Readlink(fd)
			// In a container, the same path can be another directory.
			if dir, ok := strings.CutSuffix(file, "/member/snap/db"); ok && onOneDevice(fd, file) {
				return dir
			}
		}
	}
	return ""
}

func onOneDevice(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}
