package clients

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/host"
)

// processDirs returns the directories of all processes. Higher numbers come first: a short-lived client is
// usually the newest process.
func processDirs() (dirs []string) {
	entries, _ := os.ReadDir("/proc")
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	for _, pid := range slices.Backward(pids) {
		dirs = append(dirs, "/proc/"+strconv.Itoa(pid))
	}
	return dirs
}

// programOf returns the name of a process. Its arguments are not read, since they can contain a password.
func programOf(dir string) string {
	name, _ := os.ReadFile(filepath.Join(dir, "comm"))
	return printable(strings.TrimSpace(string(name)))
}

// containerSockets returns the sockets of the other network namespaces in which a program runs; "" is any.
// Their loopback is not this machine's, and is left out.
func containerSockets(program string) (all []socket) {
	own, _ := os.Readlink("/proc/self/ns/net")
	done := map[string]bool{own: true}
	for _, dir := range processDirs() {
		ns, err := os.Readlink(filepath.Join(dir, "ns/net"))
		if err != nil || done[ns] || program != "" && programOf(dir) != program {
			continue
		}
		some, err := procSockets(dir) // the process may have exited
		all, done[ns] = append(all, some...), err == nil
	}
	return slices.DeleteFunc(all, func(s socket) bool { return s.local.Addr().IsLoopback() })
}

// publishedSockets returns the sockets of etcds in containers with their own network, as if they had the
// ports that the containers publish.
func publishedSockets(m *host.Machine) (all []socket) {
	for _, e := range m.Etcds {
		if len(e.Ports) == 0 || e.Network == "host" {
			continue
		}
		for _, s := range containerSockets("etcd") {
			published := e.Ports[strconv.Itoa(int(s.local.Port()))]
			if port, err := strconv.ParseUint(published, 10, 16); err == nil {
				s.local = netip.AddrPortFrom(s.local.Addr(), uint16(port))
				all = append(all, s)
			}
		}
	}
	return all
}

// nameProcesses sets the process of the flows whose client end is among the sockets.
func nameProcesses(m *host.Machine, flows map[flowKey]*flow, sockets []socket) {
	wanted := map[string]*flow{}
	for _, s := range sockets {
		if f := flows[flowKey{s.local, s.remote.Port()}]; f != nil {
			wanted["socket:["+s.inode+"]"] = f
		}
	}
	// This process is first: its children share its sockets until they execute their programs.
	for _, dir := range append([]string{"/proc/" + strconv.Itoa(os.Getpid())}, processDirs()...) {
		if len(wanted) == 0 {
			return
		}
		files, _ := os.ReadDir(filepath.Join(dir, "fd"))
		for _, file := range files {
			link, _ := os.Readlink(filepath.Join(dir, "fd", file.Name()))
			if f := wanted[link]; f != nil {
				f.PID, _ = strconv.Atoi(filepath.Base(dir))
				f.Process, f.Pod = programOf(dir), printable(host.PodOf(m, f.PID))
				delete(wanted, link)
			}
		}
	}
}
