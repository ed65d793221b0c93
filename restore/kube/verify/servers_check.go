package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// Commands for the master of an API server, which runs as a static pod or as a unit.
const (
	restartCommand = "systemctl restart kube-apiserver || pkill -x kube-apiserver  # on its master"
	inspectCommand = "crictl ps -a --name kube-apiserver || systemctl status kube-apiserver"
)

// A server is one address, and what earlier rounds have learned about the process behind it.
type server struct {
	ServerOptions
	ServerStatus
	direct   *api.Client
	findings []converge.Finding // of this round; the first one is CheckServerReady

	scanned   bool      // all types were searched for stale objects
	witnesses []suspect // objects that were stale
	hasKeys   bool
}

func (s *server) newFinding(check string) converge.Finding {
	return converge.Finding{Check: check, State: converge.OK, Component: converge.APIServer, Node: s.Address}
}

func (s *server) checkServer(ctx context.Context, inFull bool) {
	started := s.Started
	s.ServerStatus = ServerStatus{Address: s.Address}
	s.findings = []converge.Finding{s.checkReady(ctx)}
	if !s.Answers || !inFull {
		return
	}
	restarted := s.checkRestarted(ctx)
	if !s.Started.Equal(started) {
		s.scanned, s.witnesses, s.hasKeys = false, nil, false
	}
	s.findings = append(s.findings, s.checkKeys(ctx)...)
	if !s.Ready {
		return
	}
	if !s.Restored.IsZero() {
		s.findings = append(s.findings, restarted)
	}
	fresh := s.checkFresh(ctx)
	s.findings, s.Fresh = append(s.findings, fresh), fresh.State == converge.OK
}

func (s *server) askPath(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	body, err := s.direct.Raw(ctx, path)
	return string(body), err
}

func (s *server) checkReady(ctx context.Context) converge.Finding {
	f := s.newFinding(CheckServerReady)
	var err error
	if s.direct == nil {
		if s.direct, err = s.Client.At(s.Address); err != nil {
			f.State, f.Message, f.Next = converge.NotChecked, err.Error(), s.Client.Kubectl("config", "view")
			return f
		}
	}
	body, err := s.askPath(ctx, "/readyz?verbose")
	if err == nil {
		s.Answers, s.Ready, f.Message = true, true, "ready"
		return f
	}
	f.State, f.Message, f.Evidence = converge.Waiting, "does not answer", []string{err.Error()}
	f.Next = hint.Plain(inspectCommand)
	if _, s.Answers = errors.AsType[*apierrors.StatusError](err); !s.Answers {
		return f
	}
	f.Message = "not ready"
	f.Next = s.Client.Kubectl("--server", s.direct.Server(), "get", "--raw", "/readyz?verbose")
	failing := failingChecks(body)
	if len(failing) > 0 {
		f.Evidence = []string{"/readyz fails: " + strings.Join(failing, ", ")}
	}
	for _, name := range failing {
		if strings.HasPrefix(name, "etcd") {
			f.Component, f.Message = converge.Etcd, "this API server cannot use etcd"
			f.Next = hint.F("{steward health}")
		} else if name == "kms-providers" {
			f.Component, f.Message = converge.EncryptionKey, "this API server cannot use its KMS plugin"
		}
	}
	return f
}

// failingChecks returns the names of the failed checks on the page /readyz?verbose.
func failingChecks(page string) (names []string) {
	for word := range strings.FieldsSeq(page) {
		if name, failed := strings.CutPrefix(word, "[-]"); failed {
			names = append(names, name)
		}
	}
	return names
}

// startSlack allows for the start time of a process, which is derived from a boot time in whole seconds.
const startSlack = time.Second

// checkRestarted must compare two clocks. No revision can tell: a new process keeps the holder of its lease.
func (s *server) checkRestarted(ctx context.Context) converge.Finding {
	f := s.newFinding(CheckServerRestarted)
	for _, path := range []string{"/metrics/slis", "/metrics"} { // the first one is a thousand times smaller
		page, err := s.askPath(ctx, path)
		if err != nil && !apierrors.IsNotFound(err) {
			return withError(f, "get "+path, err)
		}
		if s.Started = startTime(page); !s.Started.IsZero() {
			break
		}
	}
	switch {
	case s.Started.IsZero():
		f.State, f.Message = converge.NotChecked, "its metrics have no process_start_time_seconds"
		return f
	case s.Started.Add(startSlack).Before(s.Restored):
		f.State, f.Message, f.Next = converge.Failed, "not restarted since the restore", hint.Plain(restartCommand)
	default:
		f.Message = "started after the restore"
	}
	f.Evidence = []string{"started " + term.Time(s.Started) + ", restored " + term.Time(s.Restored)}
	return f
}

// startTime returns when a process started, from its metrics; zero if they do not say.
func startTime(metrics string) time.Time {
	for line := range strings.Lines(metrics) {
		if text, ok := strings.CutPrefix(line, "process_start_time_seconds "); ok {
			if n, err := strconv.ParseFloat(strings.TrimSpace(text), 64); err == nil && n > 0 && n < 1e11 {
				return time.UnixMilli(int64(n * 1000)).UTC()
			}
		}
	}
	return time.Time{}
}

// isUndecryptable reports whether an API server has failed to decrypt a value. Only its message tells.
func isUndecryptable(err error) bool {
	return err != nil && !apierrors.IsForbidden(err) && regexp.MustCompile(
		`unable to transform|not transformable|identity transformer|invalid padding|invalid PKCS7|`+
			`no matching (key|prefix)|message authentication failed|large enough for encryption|to decrypt`,
	).MatchString(err.Error())
}

// checkKeys has the server read objects of every key and type. Steward needs no key for that.
func (s *server) checkKeys(ctx context.Context) []converge.Finding {
	if len(s.Backup.Keys()) == 0 {
		return nil
	}
	f := s.newFinding(CheckEncryptionKey)
	f.Component, f.Message = converge.EncryptionKey, "decrypts the objects of the backup"
	if s.hasKeys && s.Ready {
		return []converge.Finding{f}
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	var cause error
	s.hasKeys = s.Ready
	for _, use := range s.Backup.Keys() {
		t, err := TypeOf(use.Samples[0]), s.readSamples(ctx, use)
		s.hasKeys = s.hasKeys && err == nil
		switch {
		case isUndecryptable(err):
			if cause == nil {
				cause = err
				f.State, f.Evidence, f.Next = converge.Failed, nil, hint.F("{steward backup kit --list}")
				f.Message = fmt.Sprintf("this API server cannot decrypt %s: key %q of %s is missing from "+
					"its --encryption-provider-config, or differs", t, use.Key, use.Provider)
			}
			f.Evidence = append(f.Evidence, fmt.Sprintf("%s: %s key %q of %s", t,
				term.Counted(use.Objects, "object needs", "objects need"), use.Key, use.Provider))
		case err != nil && cause == nil:
			f = withError(f, "list "+t.Type(), err)
		}
	}
	if cause != nil {
		f.Evidence = append(f.Evidence, cause.Error(),
			hint.F("the node kit of that time has the key: {steward restore kit --host HOST --id ID --to DIR}").String())
	} else if !s.Ready {
		return nil // nothing points to a key
	}
	return []converge.Finding{f}
}

// readSamples prefers GET, whose error is about that object and so about its key.
func (s *server) readSamples(ctx context.Context, use *KeyUse) (failed error) {
	for _, r := range use.Samples {
		o := suspect{s.Backup.Reader().TypeOf(r), r}
		if o.kind.Version == "" {
			return nil // the comparison of objects lists types that steward does not know
		}
		_, err := s.getRevision(ctx, o)
		if apierrors.IsForbidden(err) {
			_, err = s.listRevision(ctx, o)
		}
		if err != nil && !apierrors.IsNotFound(err) && !isUndecryptable(failed) {
			failed = err
		}
	}
	return failed
}

var namespaces = kube.Type{Version: "v1", Kind: "Namespace", Resource: "namespaces"}

// A suspect is an object that a cache may have wrong.
type suspect struct {
	kind kube.Type
	ref  kube.Ref
}

// checkFresh compares the server's lists with the bump, with its own GETs and with etcd.
//
// After a restore without a bump, a running API server answers every LIST from the history that was
// discarded, and stays ready. The objects of that history are those that differ from the backup.
func (s *server) checkFresh(ctx context.Context) converge.Finding {
	f := s.newFinding(CheckServerFresh)
	mismatch, err := s.compareRevisions(ctx)
	if err != nil {
		return withError(f, "list namespaces", err)
	}
	if s.ServerStatus.Revision < s.NewRevision {
		f.State, f.Message = converge.Failed, "does not serve the restored etcd"
		f.Next = hint.F("{steward restore status}")
		f.Evidence = []string{fmt.Sprintf("it is at revision %d; the restored etcd began at %d",
			s.ServerStatus.Revision, s.NewRevision)}
		return f
	}
	stale, err := s.findStale(ctx)
	switch {
	case len(stale) > 0:
		f.State, f.Message, f.Next = converge.Failed, "serves a stale watch cache", hint.Plain(restartCommand)
		f.Evidence = slices.Concat(stale, mismatch)
	case len(mismatch) > 0:
		f.State, f.Message = converge.Failed, "serves a stale watch cache, or another etcd"
		f.Evidence, f.Next = mismatch, hint.Plain(restartCommand)
	case err != nil:
		return withError(f, "get and list namespaces and leases", err)
	case s.Etcd == nil:
		f.Message = "its lists agree with its GETs; etcd itself was not asked"
	default:
		f.Message = "its lists agree with its GETs and with etcd"
	}
	return f
}

// compareRevisions reads the revision of a list, which must be between those of etcd before and after it.
func (s *server) compareRevisions(ctx context.Context) (mismatch []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	var before, after int64
	key := s.Backup.Reader().Key(namespaces.Ref("", metav1.NamespaceSystem))
	if s.Etcd != nil {
		if _, before, err = s.Etcd(ctx, key); err != nil {
			return nil, err
		}
	}
	listed, err := s.direct.ListMeta(ctx, namespaces,
		api.ListOptions{Unpaged: true, Fields: "metadata.name=" + metav1.NamespaceSystem},
		func(*metav1.PartialObjectMetadata) error { return nil })
	if s.ServerStatus.Revision = listed; err != nil || s.Etcd == nil {
		return nil, err
	}
	if _, after, err = s.Etcd(ctx, key); err != nil || before <= listed && listed <= after {
		return nil, err
	}
	return []string{fmt.Sprintf("its LIST is at revision %d, and etcd at %d", listed, after)}, nil
}

// findStale returns evidence of a stale cache. Every round probes namespaces and leases. Unless both a bump
// and a restart rule a stale cache out, all types are searched once per process.
func (s *server) findStale(ctx context.Context) ([]string, error) {
	if len(s.witnesses) > 0 {
		if evidence, err := s.probeAll(ctx, s.witnesses); err != nil || len(evidence) > 0 {
			return evidence, err
		}
		s.scanned = false
	}
	suspects := []suspect{{namespaces, namespaces.Ref("", metav1.NamespaceSystem)}}
	types := []kube.Type{namespaces, leases}
	scan := !s.scanned && (s.NewRevision == s.ServerOptions.Revision || !s.Started.After(s.Restored))
	if scan {
		d, err := s.direct.Types(ctx)
		if err != nil {
			return nil, err
		}
		types = storedTypes(d, s.Backup)
	}
	complete := true
	for _, t := range types {
		found, err := s.listSuspects(ctx, t)
		if err != nil && !scan {
			return nil, err
		}
		// The comparison of objects reports a type that cannot be listed.
		complete = complete && (err == nil || apierrors.IsForbidden(err))
		suspects = append(suspects, found...)
	}
	evidence, err := s.probeAll(ctx, suspects)
	s.scanned = s.scanned || scan && complete && err == nil
	return evidence, err
}

// storedTypes returns the types that have a watch cache, in the groups that the backup has objects of.
func storedTypes(d *api.Discovery, backup *Inventory) (types []kube.Type) {
	groups := map[string]bool{"apps": true, "batch": true}
	for _, t := range backup.Types() {
		groups[t.Group] = true
	}
	for _, r := range d.Resources {
		if groups[r.Group] && slices.Contains(r.Verbs, "watch") && !IsEvent(r.Ref("", "")) {
			types = append(types, r.Type)
		}
	}
	return types
}

// maxSuspects is how many listed and how many unlisted objects of a type are probed.
const maxSuspects = 3

// listSuspects returns a few objects in which the cache differs from the backup. The oldest versions come
// first: a stale cache follows etcd again once etcd has passed its revision.
func (s *server) listSuspects(ctx context.Context, t kube.Type) (found []suspect, err error) {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	unlisted, differing := maps.Clone(s.Backup.Of(t.Ref("", ""))), map[kube.Ref]int64{}
	_, err = s.direct.ListMeta(ctx, t, api.ListOptions{Unpaged: true},
		func(m *metav1.PartialObjectMetadata) error {
			r := t.Ref(m.Namespace, m.Name)
			if revision := RevisionOf(m); revision != unlisted[r].Revision {
				differing[r] = revision
			}
			delete(unlisted, r)
			return nil
		})
	if err != nil {
		return nil, err
	}
	byAge := func(a, b kube.Ref) int { return cmp.Compare(differing[a], differing[b]) }
	for _, refs := range [][]kube.Ref{
		slices.SortedFunc(maps.Keys(differing), byAge),
		slices.SortedFunc(maps.Keys(unlisted), CompareRefs),
	} {
		for _, r := range refs[:min(len(refs), maxSuspects)] {
			found = append(found, suspect{t, r})
		}
	}
	return found, nil
}

// probeAll returns a line for each suspect that is stale, and keeps those for the next round.
func (s *server) probeAll(ctx context.Context, suspects []suspect) (evidence []string, err error) {
	var witnesses []suspect
	for _, o := range suspects {
		line, err := s.probeObject(ctx, o, "GET", s.getRevision)
		if apierrors.IsForbidden(err) {
			err = nil // the shipped role can get only some types
		}
		// A type without objects in the backup may be in another etcd.
		if err == nil && line == "" && s.Etcd != nil && len(s.Backup.Of(o.ref)) > 0 {
			line, err = s.probeObject(ctx, o, "etcd", s.etcdRevision)
		}
		if err != nil {
			return evidence, err
		}
		if line != "" {
			evidence, witnesses = append(evidence, line), append(witnesses, o)
		}
	}
	s.witnesses = witnesses
	return evidence, nil
}

// probeObject lists an object between two reads of the truth. If those agree, the list must agree too.
func (s *server) probeObject(ctx context.Context, o suspect, source string,
	truth func(context.Context, suspect) (int64, error),
) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	before, err := truth(ctx, o)
	if err != nil {
		return "", err
	}
	listed, err := s.listRevision(ctx, o)
	if err != nil || listed == before {
		return "", err
	}
	if after, err := truth(ctx, o); err != nil || after != before {
		return "", err
	}
	return fmt.Sprintf("%s: LIST %s, %s %s", o.ref, revisionText(listed), source, revisionText(before)), nil
}

func revisionText(revision int64) string {
	if revision == 0 {
		return "does not have it"
	}
	return fmt.Sprintf("has revision %d", revision)
}

func (s *server) getRevision(ctx context.Context, o suspect) (int64, error) {
	u, err := s.direct.Get(ctx, o.kind, o.ref.Namespace, o.ref.Name)
	if apierrors.IsNotFound(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return RevisionOf(u), nil
}

func (s *server) listRevision(ctx context.Context, o suspect) (revision int64, err error) {
	_, err = s.direct.ListMeta(ctx, o.kind, api.ListOptions{
		Namespace: o.ref.Namespace, Fields: "metadata.name=" + fields.EscapeValue(o.ref.Name), Unpaged: true,
	}, func(m *metav1.PartialObjectMetadata) error {
		revision = RevisionOf(m)
		return nil
	})
	return revision, err
}

func (s *server) etcdRevision(ctx context.Context, o suspect) (int64, error) {
	modified, _, err := s.Etcd(ctx, s.Backup.Reader().Key(o.ref))
	return modified, err
}
