package install

import (
	"bytes"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
)

// A TargetMachine is the successor of one kit's host.
type TargetMachine struct {
	Map *AddressMap
	// OldHost and NewHost are host names, from which Kubernetes derives the names of nodes.
	OldHost, NewHost string
}

// Rewrite changes the names and addresses in a kit, except in its certificates, and returns the changed
// files. It refuses a kit with an address of the old site that has no successor.
func (m TargetMachine) Rewrite(k *kit.Kit) (changed []string, err error) {
	unknown := map[string]string{} // a file for each host
	for i := range k.Entries {
		e := &k.Entries[i]
		if !utf8.Valid(e.Data) || bytes.HasPrefix(e.Data, []byte("-----BEGIN ")) {
			continue
		}
		text := m.replaceNames(replaceValues(urlList, string(e.Data), m.Map.shortenList))
		for _, host := range siteHosts(e.Path, text) {
			// the servers of the container runtime are registries
			if m.Map.Hosts[host] == "" && kit.Allowed(e.Path) && path.Ext(e.Path) != ".toml" {
				unknown[host] = e.Path
			}
		}
		if text = m.Map.replaceHosts(text); text != string(e.Data) {
			e.Data, changed = []byte(text), append(changed, e.Path)
		}
	}
	k.Peers = m.Map.newURLs(k.Peers)
	return changed, refuseUnknown(unknown)
}

func refuseUnknown(files map[string]string) error {
	if len(files) == 0 {
		return nil
	}
	lacking := &UnmappedHostsError{Files: files}
	var entries []string
	for _, host := range lacking.Hosts() {
		entries = append(entries, host+"=NEW")
	}
	return fail.Refused(lacking,
		"add --map "+strings.Join(entries, ",")+"; NEW is the same address only if the new site is to use it")
}

func (m TargetMachine) replaceNames(text string) string {
	if strings.Contains(strings.ToLower(text), "etcd") || peerList.MatchString(text) {
		text = replaceValues(memberName, replaceValues(peerList, text, m.Map.renamePeers), m.Map.newName)
	}
	return replaceValues(nodeName, text, m.newNode)
}

func (m TargetMachine) newNode(old string) string {
	if strings.EqualFold(old, m.OldHost) {
		return strings.ToLower(m.NewHost)
	}
	return old
}

// Rename returns the names that a certificate needs on the new machine. Only the kubelet's common name
// changes: others can be the names of etcd's users.
func (m TargetMachine) Rename(l certs.Leaf) certs.Leaf {
	const prefix = "system:node:"
	if node, ok := strings.CutPrefix(l.CommonName, prefix); ok {
		l.CommonName = prefix + m.newNode(node)
	}
	var hosts []string
	for _, host := range l.Hosts {
		if m.Map.Hosts[canonical(host)] == "" || strings.EqualFold(host, m.OldHost) {
			hosts = appendNew(hosts, m.newNode(host))
		}
	}
	for _, old := range slices.Sorted(maps.Keys(m.Map.Hosts)) {
		if l.Old.VerifyHostname(old) == nil { // also by a wildcard
			hosts = appendNew(hosts, m.Map.Hosts[old])
		}
	}
	l.Hosts = hosts
	return l
}
