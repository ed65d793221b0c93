package verify

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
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
	f.Next = inspectCommand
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
			f.Component, f.Message, f.Next = converge.Etcd, "this API server cannot use etcd", hint.F("{steward health}").String()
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
		f.State, f.Message, f.Next = converge.Failed, "not restarted since the restore", restartCommand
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
				cause, f.State, f.Evidence, f.Next = err, converge.Failed, nil, hint.F("{steward backup kit --list}").String()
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
