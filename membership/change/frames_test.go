package change

import (
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // which tracer wraps
	"google.golang.org/grpc/mem"

	"etcd-steward/integration/lab"
	"etcd-steward/membership"
)

// tracer is gRPC's codec. It keeps the stack on which a request to update a member is sent.
type tracer struct {
	encoding.CodecV2
	stack atomic.Pointer[[]string]
}

func (c *tracer) Marshal(v any) (mem.BufferSlice, error) {
	if _, ok := v.(*pb.MemberUpdateRequest); ok {
		var ours []string
		pcs := make([]uintptr, 100)
		frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
		for more := true; more; {
			var frame runtime.Frame
			frame, more = frames.Next()
			if strings.HasPrefix(frame.Function, "etcd-steward/") {
				ours = append(ours, frame.Function)
			}
			more = more && !strings.HasSuffix(frame.Function, ".(*Runner).Run")
		}
		c.stack.Store(&ours)
	}
	return c.CodecV2.Marshal(v)
}

var sent = &tracer{CodecV2: encoding.GetCodecV2("proto")}

func init() { encoding.RegisterCodecV2(sent) }

// TestFramesToEtcd: from plan.Runner.Run to the request that changes a member there are at most 8 frames of
// this module, so that a stack trace can be read.
func TestFramesToEtcd(t *testing.T) {
	slow(t)
	r := newRig(t, lab.EtcdOptions{})
	m := r.Members[0]
	p, err := r.origin("").Update(m.Name,
		membership.Address{PeerURLs: []string{m.PeerURL, "http://" + lab.FreeAddr(t)}}, true)
	if _, err := r.do(p, err, nil); err != nil {
		t.Fatal(err)
	}
	stack := sent.stack.Load()
	if stack == nil {
		t.Fatal("no request to update a member was sent")
	}
	t.Logf("%d frames: %s", len(*stack), strings.Join(*stack, " < "))
	if n := len(*stack); n < 3 || n > 8 || !strings.HasSuffix((*stack)[n-1], ".(*Runner).Run") {
		t.Errorf("%d frames from Run to the request, want at most 8", n)
	}
}
