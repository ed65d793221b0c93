package install

import (
	"bytes"
	"maps"
	"net"
	"path"
	"regexp"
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

// Files are changed as text, so that their layout and comments stay, whatever their format.
const (
	urlForm  = `https?://(?:\[[0-9A-Fa-f:.]+\]|[\w.-]+)(?::\d+)?`
	peerForm = `[\w.-]+=` + urlForm
	// assignment is between a setting and its value: in a command line, the environment, YAML or JSON.
	assignment = `["']?(?:=|:[ \t]*|,\s*|\s+-\s+|\s+value:\s*|\s*\\\n\s*|[ \t]+)["']?`
)

var (
	hostToken = regexp.MustCompile(`\[[0-9A-Fa-f]*:[0-9A-Fa-f:.]+\]|(?:[0-9A-Fa-f]*:){2,}[0-9A-Fa-f]*|[\w.-]+`)
	portAfter = regexp.MustCompile(`^:\d{2,5}(?:$|[^\w.-])`)
	anyURL    = regexp.MustCompile(urlForm)
	urlList   = regexp.MustCompile(`(` + urlForm + `(?:[,;]` + urlForm + `)+)`)
	peerList  = regexp.MustCompile(`(?i)initial[-_]cluster` + assignment +
		`(` + peerForm + `(?:, ?` + peerForm + `)*)`)
	memberName = regexp.MustCompile(`(?m)(?:(?:^|[\s"'])--?name|\bETCD_NAME|^name|"name")` + assignment +
		`([\w.-]+)`)
	nodeName = regexp.MustCompile(`--hostname-override` + assignment + `([\w.-]+)`)
	// identifier matches values that can look like addresses and are none. Tokens name their issuer.
	identifier = regexp.MustCompile(`--(?:service-account-issuer|api-audiences|hostname-override)` +
		assignment + `[^\s"']+|` + memberName.String())
	// virtualName matches the DNS name of kube-vip's address, which has neither a scheme nor a port.
	virtualName = regexp.MustCompile(`name:\s*["']?(?:vip_)?address["']?,?\s+value:\s*["']?` +
		`([A-Za-z][\w.-]*)(?:[^\w.:-]|$)`)
)

// replaceValues replaces the first group of all matches.
func replaceValues(re *regexp.Regexp, text string, with func(string) string) string {
	var b strings.Builder
	end := 0
	for _, at := range re.FindAllStringSubmatchIndex(text, -1) {
		b.WriteString(text[end:at[2]] + with(text[at[2]:at[3]]))
		end = at[3]
	}
	return b.String() + text[end:]
}

// replaceHosts replaces old addresses, in one pass: the map can exchange two of them. A DNS name counts only
// in a URL or before a port, as a host can be called "etcd" or "master".
func (m *AddressMap) replaceHosts(text string) string {
	var b strings.Builder
	end, kept := 0, identifier.FindAllStringIndex(text, -1)
	virtual := virtualName.FindAllStringSubmatchIndex(text, -1)
	for _, at := range hostToken.FindAllStringIndex(text, -1) {
		old, before := canonical(text[at[0]:at[1]]), text[:at[0]]
		to := m.Hosts[old]
		around := func(k []int) bool { return k[0] <= at[0] && at[0] < k[1] }
		if to == "" || slices.ContainsFunc(kept, around) {
			continue
		}
		inURL, hasPort := strings.HasSuffix(before, "://"), portAfter.MatchString(text[at[1]:])
		isAddress := net.ParseIP(old) != nil || hasPort ||
			slices.ContainsFunc(virtual, func(v []int) bool { return v[2] == at[0] })
		if !inURL && (!isAddress || strings.HasSuffix(before, "/")) { // files keep their names
			continue
		}
		if strings.Contains(to, ":") && (inURL || hasPort || text[at[0]] == '[') {
			to = "[" + to + "]"
		}
		b.WriteString(text[end:at[0]] + to)
		end = at[1]
	}
	return b.String() + text[end:]
}

// shortenList removes the members that are left out from a list of URLs, and URLs that will be equal. It
// leaves no list empty.
func (m *AddressMap) shortenList(list string) string {
	separator := ","
	if strings.Contains(list, ";") { // as in --etcd-servers-overrides
		separator = ";"
	}
	seen := map[string]bool{}
	items := slices.DeleteFunc(strings.Split(list, separator), func(item string) bool {
		hosts, moved := HostsOf(anyURL.FindAllString(item, 1)), m.replaceHosts(item)
		if seen[moved] || len(hosts) > 0 && slices.Contains(m.LeftOut, hosts[0]) {
			return true
		}
		seen[moved] = true
		return false
	})
	if len(items) == 0 {
		return list
	}
	return strings.Join(items, separator)
}

// renamePeers returns an initial cluster with the new names, without the members that are left out.
func (m *AddressMap) renamePeers(list string) string {
	items := strings.Split(m.shortenList(list), ",")
	for i, item := range items {
		name, u, _ := strings.Cut(strings.TrimSpace(item), "=")
		items[i] = m.newName(name) + "=" + u
	}
	return strings.Join(items, ",")
}

var (
	// siteSetting matches the settings with which a program connects to its cluster, listens, or advertises
	// itself.
	siteSetting = regexp.MustCompile(`(?i)(?:etcd[-_]servers(?:-overrides)?|ETCDCTL_ENDPOINTS|--master|` +
		`[\s"{]server|(?:client|peer|metrics)[-_]urls|(?:advertise|bind)-address|node-ip)` + assignment + `(\S+)`)
	commentLine = regexp.MustCompile(`(?m)^[ \t]*#.*$`)
)

// siteHosts returns the addresses in a file that belong to a site. In the configuration of a load balancer
// all do: it would forward to the old site, or take over its virtual address.
func siteHosts(file, text string) (all []string) {
	text = commentLine.ReplaceAllString(text, "")
	var values []string
	for _, found := range siteSetting.FindAllStringSubmatch(text, -1) {
		values = append(values, found[1])
		all = append(all, HostsOf(anyURL.FindAllString(found[1], -1))...)
	}
	if strings.Contains(file, "haproxy") || strings.Contains(file, "keepalived") ||
		strings.Contains(text, "kube-vip") {
		values = []string{text}
		for _, found := range slices.Concat(backend.FindAllStringSubmatch(text, -1),
			virtualName.FindAllStringSubmatch(text, -1)) {
			all = append(all, HostsOf([]string{"//" + found[1]})...)
		}
	}
	for _, token := range hostToken.FindAllString(strings.Join(values, " "), -1) {
		if host := canonical(token); net.ParseIP(host).IsGlobalUnicast() {
			all = append(all, host)
		}
	}
	return all
}

// backend matches the DNS name of a server behind HAProxy.
var backend = regexp.MustCompile(`(?m)^[ \t]*server[ \t]+\S+[ \t]+([\w.-]+):\d+(?:\s|$)`)

// An UnmappedHostsError names the hosts that have no successor.
type UnmappedHostsError struct {
	// Files has, for each host, one file that names it.
	Files map[string]string
}

// Hosts returns them sorted.
func (e *UnmappedHostsError) Hosts() []string { return slices.Sorted(maps.Keys(e.Files)) }

func (e *UnmappedHostsError) Error() string {
	var found []string
	for _, host := range e.Hosts() {
		found = append(found, host+" in "+e.Files[host])
	}
	return "the kit has addresses of the old site that the map lacks: " + strings.Join(found, ", ")
}
