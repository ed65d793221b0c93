package diagnosis

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	runtime "k8s.io/cri-api/pkg/apis/runtime/v1"

	"etcd-steward/internal/host"
)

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
