package synthetic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// CopyTo copies the repository to a directory store, or below the directory of a running versitygw. If
// members are passed, the copy's snapshots are of a cluster with those members.
func (r *Repository) CopyTo(ctx context.Context, dir string, members ...object.ClusterMember) error {
	if err := os.CopyFS(dir, os.DirFS(r.Store())); err != nil {
		return err
	}
	signing, err := r.openSigning(ctx, dir, time.Now)
	if err != nil {
		return err
	}
	for i := 0; i < len(r.Snapshots) && len(members) > 0; i++ {
		m := *r.Snapshots[i]
		m.Source.Members, m.Source.MemberName = members, members[0].Name
		old := filepath.Join(dir, Cluster, object.ManifestKey(m.Timeline, m.Database.Revision, m.ID))
		if err := errors.Join(os.Remove(old), signing.PutManifest(ctx, &m)); err != nil {
			return err
		}
	}
	return fs.WalkDir(os.DirFS(r.Store()), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		// versitygw keeps an object's ETag in an attribute of its file.
		path, etag := filepath.Join(dir, name), fmt.Appendf(nil, `"%016x%016x"`, info.ModTime().UnixNano(), info.Size())
		return errors.Join(unix.Setxattr(path, "user.etag", etag, 0), os.Chtimes(path, time.Time{}, info.ModTime()))
	})
}

// CopyToS3 copies the repository to the server's URL.
func (r *Repository) CopyToS3(ctx context.Context, s3 *lab.S3, members ...object.ClusterMember) error {
	return r.CopyTo(ctx, filepath.Join(s3.Dir, strings.TrimPrefix(s3.URL(), "s3://")), members...)
}

// A Server has a copy of a repository in versitygw, behind a proxy that delays and counts requests.
type Server struct {
	*Repository
	t        lab.T
	s3       *lab.S3
	endpoint string

	mu      sync.Mutex
	traffic Traffic
	held    sync.Map // of a chan struct{} for the name of an object
}

// Traffic counts the requests to a Server.
type Traffic struct {
	// Requests are of all kinds. Bytes are those of the requested objects, without listings.
	Requests, Bytes int64
	// Received are the bytes of all answers, with listings.
	Received int64
	// Downloads counts the requests for the content of segments, and Segments those for each of them.
	Downloads int64
	Segments  map[string]int
}

// Serve starts a Server without TLS.
func (r *Repository) Serve(t lab.T, delay time.Duration) *Server {
	t.Helper()
	s := &Server{Repository: r, t: t, s3: lab.StartS3(t, lab.S3Options{PlainHTTP: true})}
	if err := r.CopyToS3(t.Context(), s.s3); err != nil {
		t.Fatalf("copy the repository: %v", err)
	}
	s.TakeTraffic()
	s.endpoint = s.s3.Watch(func(req *http.Request) {
		s.countRequest(req)
		time.Sleep(delay)
		if released, isHeld := s.held.Load(filepath.Base(req.URL.Path)); isHeld {
			<-released.(chan struct{})
		}
	})
	return s
}

func (s *Server) countRequest(req *http.Request) {
	file, err := os.Stat(filepath.Join(s.s3.Dir, req.URL.Path))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.traffic.Requests++; req.Method != http.MethodGet || err != nil || file.IsDir() {
		return
	}
	first, last := int64(0), int64(math.MaxInt64)
	_, _ = fmt.Sscanf(req.Header.Get("Range"), "bytes=%d-%d", &first, &last) // both are optional
	s.traffic.Bytes += min(last, file.Size()-1) - first + 1
	if strings.Contains(file.Name(), ".chg.") {
		s.traffic.Downloads++
		s.traffic.Segments[file.Name()]++
	}
}

// Hold delays the requests for the object with a base name, until release is called.
func (s *Server) Hold(name string) (release func()) {
	released := make(chan struct{})
	s.held.Store(name, released)
	return sync.OnceFunc(func() { close(released) })
}

// TakeTraffic returns the traffic since its last call.
func (s *Server) TakeTraffic() (t Traffic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, s.traffic = s.traffic, Traffic{Segments: map[string]int{}}
	t.Received = s.s3.Watched.Swap(0)
	return t
}

// Command returns a run of steward that has the identity and trusts the signer. It keeps its state and its
// temporary files in dir.
func (s *Server) Command(program, dir string, args ...string) *exec.Cmd {
	s.t.Helper()
	config := filepath.Join(dir, "steward.yaml")
	text := fmt.Appendf(nil, "store: %s\ns3: {endpoint: %q}\ntrust: {hosts: [%q]}\n", s.s3.URL(), s.endpoint, s.Pin)
	if err := os.WriteFile(config, text, 0o600); err != nil {
		s.t.Fatalf("configure steward: %v", err)
	}
	cmd := exec.CommandContext(s.t.Context(), program, args...)
	cmd.Env = append(os.Environ(), "STEWARD_CONFIG="+config, "STEWARD_IDENTITY="+s.IdentityFile(),
		"STATE_DIRECTORY="+dir, "CACHE_DIRECTORY="+dir, "STEWARD_STATE="+dir, "TMPDIR="+dir,
		"AWS_ACCESS_KEY_ID="+s.s3.Access, "AWS_SECRET_ACCESS_KEY="+s.s3.Secret)
	return cmd
}

// Restore returns a run of `restore data-dir --yes` into dir/data, and the path of its db file.
func (s *Server) Restore(program, dir string, more ...string) (cmd *exec.Cmd, db string) {
	const peer = "http://localhost:2380"
	return s.Command(program, dir, append([]string{
		"restore", "data-dir", "--yes", "--data-dir", filepath.Join(dir, "data"), "--name", "default",
		"--initial-cluster", "default=" + peer, "--initial-advertise-peer-urls", peer,
	}, more...)...), filepath.Join(dir, "data", "member", "snap", "db")
}
