package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
)

// joinByKubeadm prints the steps in the order that kubeadm needs: kubeadm refuses to join beside a dead
// member. It copies only the CAs and the service account key (certsToTransfer in its phase copycerts), and
// advertises the address of the default route.
func (s *scene) joinByKubeadm(m Master, move Move, st standing) Choice {
	there := func(what string, command hint.Text) hint.Text {
		return hint.F("on %s, %s: %s", hostOf(st.alive[0].Label()), what, command.Elsewhere())
	}
	const manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	var steps []hint.Text
	if has(st.dead, Member{Name: move.Old}) {
		steps = append(steps, there("remove the dead member", hint.F("{steward member remove %s}", move.Old)))
	}
	steps = append(steps,
		there("remove its node", hint.F("{kubectl delete node %s --ignore-not-found}", move.Old)),
		there("get a certificate key", hint.F("{kubeadm init phase upload-certs --upload-certs}")),
		there("get the join command", hint.F("{kubeadm token create --print-join-command --certificate-key KEY}")),
		there("list the API server's files", hint.F("{grep -e =/ -e path: %s}", manifest)),
		hint.F("copy those that you have added, such as the encryption configuration and the audit policy, to %s: "+
			"kubeadm brings only its own certificates and keys", m.Host),
		hint.F("on %s, type the join command, and add: --apiserver-advertise-address %s", m.Host,
			cmp.Or(move.Address, "IP")),
		hint.F("on %s, repeat any edits by hand of %s", m.Host, manifest),
		hint.F("on %s, start the backups: %s", m.Host, hint.F("{steward recover}")))
	return typed(m.Host+" is an empty machine, which kubeadm must join to the cluster.",
		"If "+move.Old+" is lost for good", steps, hint.Text{})
}

// issueByHand is for a machine that reaches no member, and gets no certificates from a node kit.
func (s *scene) issueByHand(m Master, move Move, st standing) Choice {
	found := fmt.Sprintf("%s is an empty machine, and the store has no node kit of %s.", m.Host, move.Old)
	if !strings.HasPrefix(st.alive[0].PeerURL, "https:") {
		return refusal(found+" No member answers it.",
			hint.F("name a member's client URL: {steward recover --map %s --endpoints URL}", move.String()))
	}
	isOfDead := func(u string) bool {
		return slices.ContainsFunc(st.dead, func(v Member) bool { return hostOf(v.PeerURL) == hostOf(u) })
	}
	endpoints := joinFlag(slices.DeleteFunc(slices.Clone(s.store.ClientURLs), isOfDead))
	files := conf.PlainCerts(conf.PlainCertDir)
	return typed(found, "To give it certificates", []hint.Text{
		hint.F("on a master that has the key of etcd's CA, or with --ca-key FILE: %s",
			hint.F("{steward tls issue --member %s --host %s --layout plain --out certs}", move.New, move.Address).
				Elsewhere()),
		hint.F("copy certs/%s%s from there to %[2]s on %[3]s, and make etcd's user their owner", move.New,
			conf.PlainCertDir, m.Host),
		hint.F("on %s: {steward recover --map %s --endpoints %s --cacert %s --cert %s --key %s}", m.Host,
			move.String(), cmp.Or(endpoints, "URL"), files.Admin.CA, files.Admin.Cert, files.Admin.Key),
	}, hint.Text{})
}

// moveOneByOne is for a store that cannot coordinate the masters of a restore.
func (s *scene) moveOneByOne(found string, moves []Move) Choice {
	_, gone := MapFlags(moves)
	flags := slices.Concat(s.PointFlags, []string{"--gone", joinFlag(gone)})
	var steps []hint.Text
	for _, move := range moves {
		steps = append(steps, hint.F("on %s: %s", move.Address,
			hint.F("{steward recover --card-file FILE --map %s %s}", move.String(), flags).Elsewhere()))
		flags = nil
	}
	return typed(found+" The store has no lock, so one master is restored, and the others join it.",
		"If the old masters are lost for good", steps, hint.Text{})
}
