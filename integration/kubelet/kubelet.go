package main

import (
	"log"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// interval is how often the manifests are looked at.
const interval = 200 * time.Millisecond

// The pauses before a container that ended is started again.
const (
	pauseFirst = 200 * time.Millisecond
	pauseMax   = 5 * time.Second
	steady     = 10 * time.Second // what ran so long is not said to crash
)

// kubelet is what runs, against what shall.
type kubelet struct {
	manifests, state string
	running          map[string]*task  // by pod, version and container
	admitted         map[string]string // the version of each pod that this kubelet ran last
	moved            chan struct{}     // something ended
	known            map[string]*pod   // by manifest
	poll             time.Duration
	polled           time.Time
	files            map[string]string // of each pod, at the last look; nil before the first
	hidden           map[string]bool   // pods that are back only when the directory is read again
	api              string            // of an API server; "" is none
	synced           bool              // it has answered since this kubelet started, or there is none
	bad              map[string]string
	logs             string // the directory of the pods' logs; "" is none
}

func newKubelet(manifests, state string) (*kubelet, error) {
	k := &kubelet{
		manifests: manifests, state: state, running: map[string]*task{}, moved: make(chan struct{}, 1),
		bad: map[string]string{}, admitted: map[string]string{},
		poll: 20 * time.Second, hidden: map[string]bool{},
	}
	for _, dir := range []string{manifests, state} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
	}
	files, err := filepath.Glob(filepath.Join(state, "*.json"))
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if t, err := k.adopt(f); err != nil {
			log.Printf("what %s says does not run any more: %v", filepath.Base(f), err)
			_ = os.Remove(f)
		} else {
			k.running[t.Key] = t
			log.Printf("%s still runs as %d", t.Key, t.PID)
		}
	}
	return k, nil
}

// sync looks at the directory once, and starts and stops.
func (k *kubelet) sync() {
	pods, bad := readPods(k.manifests)
	k.complain(bad)
	for path := range bad {
		if p := k.known[path]; p != nil {
			pods[path] = p // it may be being written
		}
	}
	k.known = pods
	k.askAPI()
	want := map[string]bool{}
	for _, p := range k.effective(pods) {
		if !k.admitPod(p) {
			continue
		}
		for _, c := range p.Spec.Containers {
			name := p.key() + "_" + p.hash + "_" + c.Name
			want[name] = true
			if t := k.running[name]; t == nil || t.gone() {
				k.running[name] = k.start(name, p, c, t)
			}
		}
	}
	for name, t := range k.running {
		switch {
		case want[name]:
		case t.gone():
			t.forget()
			delete(k.running, name)
		case k.synced:
			t.stop("its manifest has changed or is gone")
		}
	}
}

// admitPod reports whether a version of a pod can run: this kubelet must have stopped the version that it ran
// before. Versions that an earlier kubelet ran do not count.
func (k *kubelet) admitPod(p *pod) bool {
	if before := k.admitted[p.key()]; before != "" && before != p.hash {
		if !k.synced {
			return false
		}
		for _, t := range k.running {
			if t.Hash == before && !t.gone() {
				return false
			}
		}
	}
	k.admitted[p.key()] = p.hash
	return true
}

// askAPI asks the API server until it has answered once.
func (k *kubelet) askAPI() {
	if k.synced = k.synced || k.api == ""; k.synced {
		return
	}
	if c, err := net.DialTimeout("tcp", k.api, interval); err == nil {
		_ = c.Close()
		k.synced = true
		log.Printf("the API server answers")
	}
}

// effective are the pods that are run. Of several files with one pod the last one counts; when one of them
// comes, changes or goes, the pod is stopped, and is back when the directory is read again.
func (k *kubelet) effective(pods map[string]*pod) map[string]*pod {
	last, files, count := map[string]*pod{}, map[string]string{}, map[string]int{}
	for _, path := range slices.Sorted(maps.Keys(pods)) {
		p := pods[path]
		last[p.key()] = p
		files[p.key()] += path + " " + p.hash + "\n"
		count[p.key()]++
	}
	if time.Since(k.polled) >= k.poll {
		k.polled = time.Now()
		clear(k.hidden)
	}
	for key := range last {
		before := k.files[key]
		if k.files != nil && before != "" && before != files[key] &&
			max(count[key], strings.Count(before, "\n")) > 1 {
			k.hidden[key] = true
		}
	}
	k.files = files
	for key := range k.hidden {
		delete(last, key)
	}
	return last
}

// complain logs what is new among the manifests that cannot be read.
func (k *kubelet) complain(bad map[string]error) {
	for path, err := range bad {
		if k.bad[path] != err.Error() {
			k.bad[path] = err.Error()
			log.Printf("%s: %v", path, err)
		}
	}
	for path := range k.bad {
		if bad[path] == nil {
			delete(k.bad, path)
		}
	}
}

// start starts a container, when its pause is over; before is the one that ended.
func (k *kubelet) start(name string, p *pod, c container, before *task) *task {
	pause := time.Duration(0)
	if before != nil {
		if pause = before.next(); time.Since(before.endedAt) < pause {
			return before
		}
	}
	t := &task{
		Key: name, Hash: p.hash, Grace: p.grace(), file: filepath.Join(k.state, name+".json"),
		done: make(chan struct{}), started: time.Now(), pause: pause, wake: k.wake,
	}
	output, err := k.openLog(p, c)
	if err == nil {
		err = t.spawn(p, c, output)
	}
	if output != nil {
		_ = output.Close() // the process has its own descriptor
	}
	if err != nil {
		log.Printf("%s: %v", name, err)
		t.finish()
		return t
	}
	log.Printf("%s runs as %d", name, t.PID)
	return t
}

// openLog creates the log of a container's next start, named as a kubelet names it. It returns nil for a
// container that gets none.
func (k *kubelet) openLog(p *pod, c container) (*os.File, error) {
	if k.logs == "" || c.Name != "etcd" {
		return nil, nil
	}
	node, _ := os.Hostname()
	dir := filepath.Join(k.logs, p.key()+"-"+node+"_"+p.hash, c.Name)
	err := os.MkdirAll(dir, 0o755)
	if err != nil {
		return nil, err
	}
	earlier, _ := os.ReadDir(dir)
	return os.Create(filepath.Join(dir, strconv.Itoa(len(earlier))+".log"))
}

// wake makes sync look at once.
func (k *kubelet) wake() {
	select {
	case k.moved <- struct{}{}:
	default:
	}
}
