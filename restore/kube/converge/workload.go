package converge

import (
	"cmp"
	"fmt"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
)

func judgeWorkload(s subject) Finding {
	want, have, ready := s.replicas()
	counts := fmt.Sprintf("pods: %d wanted, %d created, %d ready", want, have, ready)
	if f, lags := s.unobserved(ControllerManager); lags {
		f.Evidence = append(f.Evidence, counts)
		return f
	}
	if c := s.Condition(ReplicaFailure); c.True() {
		return judgeReplicaFailure(s, c)
	}
	misplaced := s.Int("status.numberMisscheduled")
	if want == 0 && misplaced > 0 {
		f := waiting(Kubelet, NoNodes, "none of its nodes can run pods",
			fmt.Sprintf("desiredNumberScheduled 0, numberMisscheduled %d", misplaced))
		f.Next = s.env.Command("get", kube.Ref{Resource: "nodes"})
		return f
	}
	f := done(counts)
	switch {
	case s.Bool("spec.paused"):
		// A paused rollout keeps its surge, and a Deployment that was created paused has no pods.
		if ready < min(want, have) {
			f = waiting(Workload, "LessReady", counts)
		}
	case s.ref.Resource == "replicationcontrollers", s.ref.Resource == "replicasets",
		s.Text("spec.updateStrategy.type") == "OnDelete":
		// These never update their pods, so only the numbers count.
		if have != want || ready < want {
			f = waiting(Workload, "LessReady", counts)
		}
	default:
		f = s.kstatus(Workload)
		f.Message = counts
	}
	if f.State == Waiting && (have != want || ready >= want) {
		f.Component = ControllerManager
	}
	if f.State == OK && misplaced > 0 {
		return noted(Workload, "Misscheduled", "some pods are on nodes that no longer qualify",
			counts, fmt.Sprintf("numberMisscheduled %d", misplaced))
	}
	return f
}

func (s subject) replicas() (want, have, ready int64) {
	if s.ref.Resource == "daemonsets" {
		return s.Int("status.desiredNumberScheduled"), s.Int("status.currentNumberScheduled"),
			s.Int("status.numberReady")
	}
	want = 1
	if s.Get("spec.replicas") != nil {
		want = s.Int("spec.replicas")
	}
	return want, s.Int("status.replicas"), s.Int("status.readyReplicas")
}

// FailedWebhook returns the name of the webhook that an API server's message says it cannot call, or "".
func FailedWebhook(message string) string {
	_, rest, _ := strings.Cut(message, `failed calling webhook "`)
	name, _, _ := strings.Cut(rest, `"`)
	return name
}

// ListWebhooks returns the command line that lists all admission webhooks.
func (e Env) ListWebhooks() hint.Text {
	return e.Command("get",
		kube.Ref{Resource: "validatingwebhookconfigurations,mutatingwebhookconfigurations"})
}

func judgeReplicaFailure(s subject, c kube.Condition) Finding {
	f := failed(Workload, ReplicaFailure, "the API server rejects its pods", c.String())
	if name := FailedWebhook(c.Message); name != "" {
		f.Component, f.Next = Webhook, s.env.ListWebhooks()
		f.Message = "its pods are rejected because webhook " + name + " does not answer"
	}
	return f
}

func judgeJob(s subject) Finding {
	pods := s.Int("status.active") + s.Int("status.succeeded") + s.Int("status.failed")
	switch c := s.Condition("Failed"); {
	case c.True():
		return failed(Workload, "JobFailed", "the job has failed", c.String())
	case s.Condition("Complete").True():
		return done("completed")
	case s.Bool("spec.suspend"), s.Get("spec.parallelism") == int64(0):
		return done("suspended")
	case s.Text("status.startTime") == "":
		return waiting(ControllerManager, NotObserved, "the job has not been started")
	case pods == 0:
		// A Job has no ReplicaFailure condition. Only its events say why pods are rejected.
		return waiting(ControllerManager, "NoPods", "the job has no pods")
	}
	return done("running")
}

func judgePod(s subject) Finding {
	phase, node, ready := s.Text("status.phase"), s.Text("spec.nodeName"), s.Condition("Ready")
	switch {
	case phase == "Succeeded":
		return done("completed")
	case phase == "Failed" && s.Controller() != nil:
		return done("ended; its controller decides on a replacement")
	case phase == "Failed":
		return failed(Workload, "PodFailed", "the pod has failed and has no controller to replace it",
			s.Text("status.reason"), s.Text("status.message"))
	case node == "":
		return judgeUnscheduled(s)
	case phase == "Running" && ready.True():
		return done("ready")
	}
	containers := s.Items("status.initContainerStatuses", "status.containerStatuses")
	for _, c := range containers {
		if f, broken := judgeContainer(s, c); broken {
			return f
		}
	}
	switch {
	case phase != "Running":
		return waiting(Kubelet, "NotStarted", "the kubelet of "+node+" has not started the pod")
	case s.Controller().Text("kind") == "Job", s.Text("spec.restartPolicy") == "Never" && anyEnded(s):
		// The steps of a batch pod end one by one, and it is not ready from then on.
		return done("running")
	case s.Condition("ContainersReady").True() && len(s.Items("spec.readinessGates")) == 0:
		// The controller manager does this to the pods of a silent node. Only the kubelet undoes it.
		return waiting(Kubelet, "NotReady", "the kubelet of "+node+" has not reported readiness",
			ready.String(), "ContainersReady=True")
	}
	return waiting(Workload, "NotReady", "running, but not ready", ready.String())
}

func anyEnded(s subject) bool {
	for _, c := range s.Items("status.containerStatuses") {
		if c.Text("state.terminated.reason") == "Completed" {
			return true
		}
	}
	return false
}

func judgeUnscheduled(s subject) Finding {
	c := s.Condition("PodScheduled")
	switch {
	case len(s.Items("spec.schedulingGates")) > 0:
		return done("held by a scheduling gate")
	case c.Status == "False" && c.Reason != "SchedulingGated":
		return failed(Scheduler, "FailedScheduling", "the scheduler found no node for the pod",
			"FailedScheduling: "+c.Message)
	}
	name := cmp.Or(s.Text("spec.schedulerName"), "default-scheduler")
	return waiting(Scheduler, NotScheduled, name+" has not seen the pod",
		"Pending with no node and no conditions")
}

// judgeContainer gives all stages of a retry loop the same reason, so that two moments can be compared.
func judgeContainer(s subject, c kube.Map) (Finding, bool) {
	name, reason := c.Text("name"), c.Text("state.waiting.reason")
	detail, restarts := c.Text("state.waiting.message"), c.Int("restartCount")
	switch {
	case reason == Crashing, restarts > 0 && c.Int("state.terminated.exitCode") != 0:
		f := failed(Workload, Crashing, "container "+name+" keeps crashing",
			fmt.Sprintf("restart count %d", restarts), detail)
		f.Next = s.env.Command("logs", s.ref, "-c", name, "--previous")
		return f, true
	case strings.Contains(reason, "Image"):
		return failed(Workload, "ImagePullBackOff",
			"the image of container "+name+" cannot be pulled", detail), true
	case strings.HasSuffix(reason, "Error"):
		return failed(Workload, reason, "container "+name+" cannot be started", detail), true
	}
	return Finding{}, false
}
