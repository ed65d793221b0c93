package examiner

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/survivor"
)

// youngFor is how long a mount or a directory counts against a cluster that began empty.
const youngFor = 7 * 24 * time.Hour

// A Founding is the beginning of an empty cluster. It is zero for a member that was restored, or has joined.
type Founding struct {
	At time.Time
	// Request is the ID of the cluster's first request, which tells it from another with the same cluster ID.
	Request uint64
}

// FoundingOf reads an etcd's log, whatever clients have written since. e may be nil.
func FoundingOf(m *host.Machine, e *host.Workload) Founding {
	if e == nil {
		return Founding{}
	}
	return readFounding(LogOf(m, e))
}

func readFounding(member, wal string) Founding {
	info, err := os.Stat(member)
	request, isFounder := survivor.FirstRequest(wal)
	if err != nil || !isFounder {
		return Founding{}
	}
	f := Founding{At: info.ModTime().UTC(), Request: request}
	// Each start of etcd renews the date of that directory, and so does a copy.
	if started := timeOfRequest(request, f.At); request != 0 && started.Before(f.At) {
		f.At = started
	}
	return f
}

// timeOfRequest returns when the etcd started that has made a request. Above its lowest byte, the ID has the
// lowest 40 bits of that time in milliseconds, which repeat after 35 years. So the time near another is
// meant.
func timeOfRequest(id uint64, near time.Time) time.Time {
	const counterBits, otherBits = 8, 64 - 40
	ahead := int64(id>>counterBits-uint64(near.UnixMilli())) << otherBits >> otherBits
	return time.UnixMilli(near.UnixMilli() + ahead).UTC()
}

// IsYoung reports whether the cluster began empty within the last week.
func (f Founding) IsYoung() bool { return !f.At.IsZero() && time.Since(f.At) < youngFor }

// An acceptance is a person's word that a cluster which began empty is the right one.
type acceptance struct {
	At time.Time `json:"at"`
}

func (f Founding) acceptanceFile(stateDir string) (dir, name string) {
	return filepath.Join(stateDir, "accepted"), fmt.Sprintf("%016x.json", f.Request)
}

// Accept ends all doubt about the cluster on this master. It does nothing for one that did not begin empty.
func (f Founding) Accept(stateDir string) error {
	if f.Request == 0 {
		return nil
	}
	dir, name := f.acceptanceFile(stateDir)
	return atomicfile.WriteState(dir, name, acceptance{At: time.Now().UTC()})
}

// isAccepted is false also if the note cannot be read.
func (f Founding) isAccepted(stateDir string) bool {
	_, err := atomicfile.ReadState[acceptance](f.acceptanceFile(stateDir))
	return err == nil
}

// Founded is the narrow test on which healing gives data up without a person. It returns when a cluster began
// empty in an etcd's directory, if it has accepted only expected writes. Otherwise it returns the zero time.
func Founded(m *host.Machine, e *host.Workload, isExpected func(key string, value []byte) bool) time.Time {
	member, wal := LogOf(m, e)
	info, err := os.Stat(member)
	if err != nil || !survivor.BeganAloneWith(wal, isExpected) {
		return time.Time{}
	}
	return info.ModTime().UTC()
}

// IsNewborn reports whether a cluster began empty, and has accepted only Kubernetes' start-up objects.
func IsNewborn(m *host.Machine, e *host.Workload) bool {
	return !Founded(m, e, startupRule(m, e)).IsZero()
}

// IsUnused reports whether an etcd's log has all of its past, and only Kubernetes' start-up objects in it.
func IsUnused(m *host.Machine, e *host.Workload) bool {
	_, wal := LogOf(m, e)
	return survivor.HasOnly(wal, startupRule(m, e)) || IsNewborn(m, e)
}

// AnyWrite makes [Founded] expect everything.
func AnyWrite(string, []byte) bool { return true }

// LogOf returns an etcd's directory "member", and that of its log. Both are "" if the first is unclear.
func LogOf(m *host.Machine, e *host.Workload) (member, wal string) {
	dir, err := e.DataDir()
	if err != nil {
		return "", ""
	}
	usual := datadir.WALPath(m.Path(dir))
	wal, _ = e.WALDir() // if it is unclear, no log is found
	if wal != "" {
		wal = m.Path(wal)
	}
	return filepath.Dir(usual), cmp.Or(wal, usual)
}

// kubernetesManager matches the field managers of the control plane and the kubelet. Labels and annotations
// are no such evidence, since the manifests of add-ons copy them.
var kubernetesManager = regexp.MustCompile(
	`^(kube-(apiserver|controller-manager|scheduler)|kubelet|api-priority-and-fairness-.*)$`)

// reservedKey decides for values that cannot be read, such as those that a key management service encrypts.
var reservedKey = regexp.MustCompile(`^/?(` + strings.Join([]string{
	`(minions|csinodes|ipaddresses|flowschemas|prioritylevelconfigurations)/.*`,
	`apiregistration\.k8s\.io/apiservices/v\w+\.(apps|autoscaling|batch|policy|[a-z.]+\.k8s\.io)?`,
	`namespaces/(default|kube-system|kube-public|kube-node-lease)`,
	`(services/specs/default|services/endpoints/default|endpointslices/default|servicecidrs)/kubernetes`,
	`priorityclasses/system-(node|cluster)-critical`,
	`cluster(roles|rolebindings)/(system:.*|cluster-admin|admin|edit|view)`,
	`(roles|rolebindings)/kube-(system|public)/(system:.*|extension-apiserver-authentication-reader)`,
	`configmaps/kube-system/(extension-apiserver-authentication|kube-apiserver-legacy-service-account-token-tracking)`,
	`configmaps/[^/]+/kube-root-ca\.crt`,
}, "|") + `)$`)

// startup judges the writes of one log, in their order.
type startup struct {
	objects *kube.Reader
	// mirrors are the namespaces and names that this master's static pods have in the API.
	mirrors []string
	// controllers are those to which the API server has given a role so far.
	controllers []string
}

// startupRule returns whether a write is one that Kubernetes makes by itself in an empty etcd, so that nobody
// misses it. The result serves one reading of a log.
func startupRule(m *host.Machine, e *host.Workload) func(key string, value []byte) bool {
	var o kube.Options
	keys, err := kit.EncryptionOn(m)
	if err == nil { // otherwise names decide
		o.Keys = keys
	}
	for _, server := range m.Part("kube-apiserver") {
		o.Prefix = server.Settings["etcd-prefix"].Value
	}
	s := &startup{objects: kube.NewReader(o)}
	for _, pod := range m.StaticPods() { // kubeadm names the member after the node
		s.mirrors = append(s.mirrors, pod+"-"+e.Member(), pod+"-"+strings.ToLower(m.Hostname))
	}
	return s.accepts
}

func (s *startup) accepts(key string, value []byte) bool {
	o, isObject := s.objects.Object(revision.KeyValue{Key: []byte(key), Value: value})
	switch {
	case !isObject:
		return key == "compact_rev_key"
	case o.Internal(), o.Is("coordination.k8s.io", "leases"), o.Is("", "events"):
		return true
	case !s.isKubernetesOwn(o):
		return false
	}
	controller, isRole := strings.CutPrefix(o.Name, "system:controller:")
	if isRole {
		s.controllers = append(s.controllers, controller)
	}
	return true
}

func (s *startup) isKubernetesOwn(o *kube.Object) bool {
	isAccount := o.Is("", "serviceaccounts") &&
		(o.Name == "default" || (o.Namespace == "kube-system" && slices.Contains(s.controllers, o.Name)))
	meta, err := o.Meta()
	if err != nil {
		isMirror := o.Is("", "pods") && slices.Contains(s.mirrors, path.Join(o.Namespace, o.Name))
		return isAccount || isMirror || reservedKey.MatchString(strings.TrimPrefix(o.Key, s.objects.Prefix()))
	}
	for _, f := range meta.ManagedFields {
		isReport := f.Subresource == "status" && strings.HasSuffix(f.Manager, "-controller")
		isController := isReport || slices.Contains(s.controllers, f.Manager)
		if !isController && !kubernetesManager.MatchString(f.Manager) {
			return false
		}
	}
	for _, owner := range meta.OwnerReferences {
		if owner.Kind != "Node" {
			return false
		}
	}
	if o.Is("", "pods") {
		return meta.Annotations["kubernetes.io/config.mirror"] != ""
	}
	return isAccount || len(meta.ManagedFields) > 0
}

// A Doubt is a sign on a master that its running cluster began in place of other data. The store's own signs
// are breaks in history, which package timeline finds.
type Doubt struct {
	// Cause is nil if there is no sign.
	Cause *host.Cause
	// Earlier are the directories with other data, the one with the highest revision first.
	Earlier []EarlierData
}

// A Suspect is a master's running etcd, with what could speak against its cluster.
type Suspect struct {
	Machine  *host.Machine
	Etcd     *host.Workload
	Founding Founding
	// History is nil if the store was not read.
	History *timeline.History
	// Remembered is the newest backup that this machine's stewardd has seen, and Store the place of that
	// backup.
	Remembered object.SnapshotID
	Store      string
	StateDir   string
}

// NewSuspect reads the beginning of an etcd's log, and the daemon's memory. e and h may be nil.
func NewSuspect(s *session.Session, m *host.Machine, e *host.Workload, h *timeline.History) Suspect {
	known := remembered(s)
	return Suspect{
		Machine: m, Etcd: e, Founding: FoundingOf(m, e), History: h, StateDir: s.StateDir(),
		Remembered: known.Newest.ID, Store: known.Store,
	}
}

// remembered is zero where no daemon has run, and for a user who may not read its state.
func remembered(s *session.Session) (known repo.Memory) {
	cluster, err := s.Cluster()
	if err == nil {
		known, _ = repo.LoadMemory(cluster.MemoryFile())
	}
	return known
}

// Doubt is the one rule for a running cluster. No client's write changes its result.
func (s Suspect) Doubt(ctx context.Context) (d Doubt) {
	founding, isStored := s.Founding, s.History != nil && s.History.Established()
	isAdopted := isStored && s.History.AcceptedAt().After(founding.At)
	if founding.At.IsZero() || isAdopted || founding.isAccepted(s.StateDir) {
		return d
	}
	if founding.IsYoung() {
		d = Earlier(ctx, s.Machine, s.Etcd, founding, s.History)
		d.Cause = cmp.Or(diagnosis.MissingMount(s.Machine, s.Etcd), d.Cause)
	}
	if !isStored && s.Remembered != "" && s.Remembered.Time().Before(founding.At) {
		d.Cause = cmp.Or(d.Cause, &host.Cause{
			Kind: host.OfEarlierData, Holds: true,
			Text: fmt.Sprintf("stewardd remembers the earlier backup %s of %s in %s", s.Remembered,
				term.Time(s.Remembered.Time()), s.Store),
			Remedy: []hint.Text{hint.F("to get that data back, repair or mount the store, then: {steward recover}")},
		})
	}
	return d
}
