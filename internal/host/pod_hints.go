package host

import (
	"os"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
)

// InPod reports whether a kubelet has started this process.
func InPod() bool { return os.Getenv("KUBERNETES_SERVICE_HOST") != "" }

// IsBesideService reports whether this process is in a pod whose etcd runs in other pods. One on a master
// reaches its etcd on loopback, and there the advice for masters holds.
func IsBesideService(endpoints []string) bool {
	return InPod() && len(endpoints) > 0 && !slices.ContainsFunc(endpoints, address.IsHere)
}

// A substitute is the advice for pods, in place of any that has one of some commands for masters.
type substitute struct {
	commands []string
	advice   hint.Text
}

var substitutes = []substitute{
	{
		[]string{"steward restore plan", "steward restore run", "steward restore survivor", "steward restore kit"},
		hint.F("each member that waits says why, and what helps: {kubectl logs POD}"),
	},
	{
		[]string{"steward member replace", "steward member join"},
		hint.F("read that member's log: {kubectl logs POD}; to have it join anew, delete its pod and its volume"),
	},
	{[]string{"steward member add"}, hint.F("{kubectl scale statefulset NAME --replicas N}")},
	{
		[]string{"steward tls issue", "steward tls renew", "steward tls recover", "steward tls rotate", "steward tls enable"},
		hint.Plain("put new certificates into the pods' Secret"),
	},
	{
		[]string{"steward doctor", "steward recover", "journalctl", "systemctl", "crictl"},
		hint.F("read the pod's log: {kubectl logs POD}"),
	},
	{[]string{"steward setup", "steward backup kit"}, hint.Plain("see docs/operate/pods.md")},
}

// AdaptToPods replaces advice that needs a master: its units, its files or its disk. The words around such a
// command would mislead too.
func AdaptToPods(advice hint.Text) hint.Text {
	for _, s := range substitutes {
		isMeant := func(c hint.Command) bool {
			begins := func(start string) bool { return strings.HasPrefix(strings.Join(c.Words, " ")+" ", start+" ") }
			return slices.ContainsFunc(s.commands, begins)
		}
		if slices.ContainsFunc(advice.Commands(), isMeant) {
			return s.advice
		}
	}
	return advice
}
