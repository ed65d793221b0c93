package diagnosis

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	runtime "k8s.io/cri-api/pkg/apis/runtime/v1"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
)

// errorLine matches the errors of klog, which the kubelet uses, of logrus, which the runtimes use, and those
// that they print before their loggers are set up.
var errorLine = regexp.MustCompile(`\b[EF]\d{4} \d\d:|level=(error|fatal)|(?i:\berror: )|: failed to `)

const (
	// errorAge is how old an error may be. A service that fails is restarted, and repeats it.
	errorAge = time.Hour
	// errorMax bounds the quotation, in bytes.
	errorMax = 400
)

// readUnit visits what a unit has logged lately. Without a journal, it visits nothing.
func readUnit(ctx context.Context, m *host.Machine, unit string, within time.Duration, visit func([]byte)) {
	_ = doctor.LinesSince(ctx, m, &host.Workload{Kind: host.Unit, Unit: unit}, time.Now().Add(-within), visit)
}

// LastError returns the last recent error of a unit that has all the texts; "" if there is none.
func LastError(ctx context.Context, m *host.Machine, unit string, texts ...string) (last string) {
	readUnit(ctx, m, unit, errorAge, func(line []byte) {
		isLacking := func(text string) bool { return !bytes.Contains(line, []byte(text)) }
		if !slices.ContainsFunc(texts, isLacking) && errorLine.Match(line) {
			last = string(line[:min(len(line), errorMax)])
		}
	})
	return term.Clean(last)
}

// KubeletUnit returns the name of the kubelet's unit.
func KubeletUnit(m *host.Machine) string {
	if m.Kubelet == nil {
		return "kubelet.service"
	}
	return cmp.Or(m.Kubelet.Unit, "kubelet.service")
}

// Changed returns when a static pod's manifest was last written or moved, or its kubelet started. Every
// restart by steward does one of these, and so does a person's.
func Changed(ctx context.Context, c *control.Control, w *host.Workload) time.Time {
	kubelet, _ := c.Services.State(ctx, KubeletUnit(c.Machine)) // without systemd, the manifest decides
	info, err := os.Stat(c.Machine.Path(w.File()))
	if err != nil || kubelet.Started.UnixNano() > platform.ChangeTime(info) {
		return kubelet.Started
	}
	return time.Unix(0, platform.ChangeTime(info))
}

var processExit = regexp.MustCompile(`systemd\[1\]: \S+: Main process exited`)

// kubeletFailure returns nil unless the kubelet has failed since a time. A single failure may be that of a
// runtime which was not ready, so only the second one is final.
func kubeletFailure(ctx context.Context, c *control.Control, since time.Time) *host.Cause {
	unit := KubeletUnit(c.Machine)
	st, err := c.Services.State(ctx, unit)
	if err != nil || (st.Sub != "auto-restart" && st.Active != "failed") || st.Started.Before(since) {
		return nil
	}
	exits := 0
	readUnit(ctx, c.Machine, unit, time.Minute, func(line []byte) {
		if processExit.Match(line) {
			exits++
		}
	})
	if exits < 2 && st.Active != "failed" {
		return nil
	}
	reason := cmp.Or(LastError(ctx, c.Machine, unit), st.Result)
	return &host.Cause{
		Kind: host.OfSurroundings, ID: host.KubeletDown, Text: "the kubelet keeps failing: " + reason,
		Remedy: []hint.Text{hint.F("{journalctl -u %s -n 50}", unit)}, Seen: st.Started, Holds: true, Final: true,
	}
}

// runtimeSockets are those at which kubeadm looks for a runtime.
var runtimeSockets = []string{"/run/containerd/containerd.sock", "/run/crio/crio.sock", "/run/cri-dockerd.sock"}

// askRuntimeWithin bounds the questions to one runtime.
const askRuntimeWithin = time.Second

// An ContainerExit is the end of one container.
type ContainerExit struct {
	// Attempt counts the pod's earlier containers of that name.
	Attempt           int
	Started, Finished time.Time
	Code              int
	// Reason is a word such as OOMKilled. Message is set if the program could not be started.
	Reason, Message string
}

// IsOutOfMemory reports whether the kernel has killed the container at its limit.
func (e ContainerExit) IsOutOfMemory() bool { return e.Reason == "OOMKilled" }

// String describes the end in the runtime's words.
func (e ContainerExit) String() string {
	text := fmt.Sprintf("the container has ended with exit code %d (%s), at restart %d", e.Code, e.Reason, e.Attempt)
	if e.Message != "" {
		text += ": " + e.Message
	}
	return text
}

// LastContainerExit returns the latest end in the newest pod of a workload; nil if there is none, or no
// runtime tells. The kubelet removes all earlier containers.
func LastContainerExit(ctx context.Context, m *host.Machine, w *host.Workload) *ContainerExit {
	logs := m.PodLogs(w)
	if len(logs) == 0 {
		return nil
	}
	container := path.Dir(logs[len(logs)-1]) // NAMESPACE_POD_UID/CONTAINER
	pod := path.Base(path.Dir(container))
	filter := &runtime.ContainerFilter{
		State: &runtime.ContainerStateValue{State: runtime.ContainerState_CONTAINER_EXITED},
		LabelSelector: map[string]string{
			"io.kubernetes.pod.uid":        pod[strings.LastIndex(pod, "_")+1:],
			"io.kubernetes.container.name": path.Base(container),
		},
	}
	for _, socket := range runtimeSocketsOf(m) {
		if !m.Tree().Exists(socket) {
			continue
		}
		exit, err := askRuntime(ctx, m.Path(socket), filter)
		if err == nil && exit != nil { // Docker's own containerd answers too, and has no pods
			return exit
		}
	}
	return nil
}

func runtimeSocketsOf(m *host.Machine) []string {
	if m.Kubelet == nil {
		return runtimeSockets
	}
	own := strings.TrimPrefix(m.Kubelet.Settings["container-runtime-endpoint"].Value, "unix://")
	if path.IsAbs(own) {
		return []string{own}
	}
	return runtimeSockets
}

func askRuntime(ctx context.Context, socket string, filter *runtime.ContainerFilter) (*ContainerExit, error) {
	ctx, cancel := context.WithTimeout(ctx, askRuntimeWithin)
	defer cancel()
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // nothing was changed
	client := runtime.NewRuntimeServiceClient(conn)
	all, err := client.ListContainers(ctx, &runtime.ListContainersRequest{Filter: filter})
	var last *runtime.Container
	for _, c := range all.GetContainers() {
		if c.GetCreatedAt() > last.GetCreatedAt() {
			last = c
		}
	}
	if last == nil {
		return nil, err
	}
	answer, err := client.ContainerStatus(ctx, &runtime.ContainerStatusRequest{ContainerId: last.GetId()})
	if err != nil {
		return nil, err
	}
	st := answer.GetStatus()
	if st.GetReason() == "Unknown" { // containerd's word for a container from before a reboot
		return nil, nil
	}
	return &ContainerExit{
		Attempt: int(st.GetMetadata().GetAttempt()), Code: int(st.GetExitCode()),
		Started:  time.Unix(0, cmp.Or(st.GetStartedAt(), st.GetCreatedAt())),
		Finished: time.Unix(0, st.GetFinishedAt()), Reason: st.GetReason(), Message: st.GetMessage(),
	}, nil
}
