package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/child"
	"etcd-steward/internal/platform"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

// Names in the private directory. Servers use them as relative paths: the path of a socket has a limit of 108
// bytes.
const (
	dataName   = "data"
	socketName = "etcd.sock:0"
)

// Etcd is the scratch etcd of a drill.
type Etcd struct {
	// Dir is private to this user. Its path is valid in this process, and as a child's working directory.
	Dir string
	// URL leads to etcd from there.
	URL      string
	KV       clientv3.KV
	Revision revision.Revision // of the restore point
}

// Serve is the process of a scratch etcd, in the drill's directory. It writes two lines of JSON: one when
// etcd is ready, then what it serves at the revision. It runs until it is killed.
func Serve(ctx context.Context, rev string, stdout io.Writer) error {
	at, err := strconv.ParseInt(rev, 10, 64)
	if err != nil {
		return fmt.Errorf("revision: %w", err)
	}
	s, err := datadir.StartScratch(ctx, dataName, socketName)
	if err != nil {
		return err
	}
	out := json.NewEncoder(stdout)
	if err := out.Encode(true); err != nil {
		return err
	}
	served, err := s.Inspect(ctx, revision.Revision(at))
	if err == nil {
		err = out.Encode(served)
	}
	if err != nil {
		return err
	}
	return s.Wait(ctx)
}

// server is the parent's side of Serve.
type server struct {
	Etcd
	process *child.Process
	socket  string // its URL in this process
	answers *json.Decoder
	closers []io.Closer
}

func startEtcd(ctx context.Context, dir string, argv []string, at revision.Revision) (_ *server, err error) {
	s := &server{Etcd: Etcd{Dir: dir, URL: "unix://" + socketName, Revision: at}}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	open, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	s.closers = append(s.closers, open)
	from, to, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	s.closers, s.answers = append(s.closers, from), json.NewDecoder(from)
	s.process, err = child.Start(ctx, dir, "etcd", append(slices.Clone(argv), fmt.Sprint(int64(at))), to)
	s.socket = "unix://" + platform.SocketPath(open, socketName)
	return s, errors.Join(err, to.Close())
}

// readAnswer reads the next line of Serve. If there is none, the process has ended.
func (s *server) readAnswer(v any) error {
	if err := s.answers.Decode(v); err != nil {
		if errors.Is(err, io.EOF) {
			<-s.process.Ended()
			return errors.New("the scratch etcd has ended")
		}
		return fmt.Errorf("read the answer of the scratch etcd: %w", err)
	}
	return nil
}

func (s *server) awaitReady() error { return s.readAnswer(new(bool)) }

// readBack compares etcd's own summary with the file's, and then every key as a client gets it.
func (s *server) readBack(ctx context.Context, want *digest, progress point.Progress) error {
	var served datadir.Served
	if err := s.readAnswer(&served); err != nil {
		return err
	}
	if err := restore.CompareServed(served, want.database); err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{s.socket}, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	s.closers, s.KV = append(s.closers, client), client
	return want.compare(ctx, client.ActiveConnection(), progress)
}

func (s *server) close() {
	if s.process != nil {
		s.process.Stop()
	}
	for _, c := range slices.Backward(s.closers) {
		_ = c.Close()
	}
}
