package install

import (
	"fmt"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
)

// An AddressMap names all members of the new cluster. Old members that it does not name are left out.
type AddressMap struct {
	Text    string         `json:"text"` // as it was typed
	Members []MappedMember `json:"members"`
	// Hosts has the successor of each old IP address and DNS name. Resolve adds those of the members.
	Hosts map[string]string `json:"hosts"`
	// LeftOut are the hosts of the other old members. Resolve sets it.
	LeftOut []string `json:"left_out,omitempty"`
}

// A MappedMember is one entry OLD=NEW@IP.
type MappedMember struct {
	Old string `json:"old"`
	New string `json:"new"`
	IP  string `json:"ip"`
	// OldHosts are those in the old member's URLs. Resolve sets it.
	OldHosts []string `json:"old_hosts,omitempty"`
}

// nameForm needs no quoting in units, environment files and manifests.
var nameForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$`)

// ParseAddressMap reads entries such as m1=n1@10.1.0.11 for a member, and 10.0.0.100=10.1.0.100 for another
// address.
func ParseAddressMap(entries []string) (*AddressMap, error) {
	m := &AddressMap{Text: strings.Join(entries, ","), Hosts: map[string]string{}}
	for _, entry := range entries {
		if problem := m.addEntry(entry); problem != "" {
			return nil, syntaxError(fmt.Sprintf("entry %q %s", entry, problem))
		}
	}
	if len(m.Members) == 0 {
		return nil, syntaxError("names no member")
	}
	return m, nil
}

func syntaxError(problem string) error {
	return fail.New(fail.Usage, fmt.Errorf("--map %s", problem),
		"write OLD=NEW@IP for a member, and OLD=NEW for another address: "+
			"--map m1=n1@10.1.0.11,10.0.0.100=10.1.0.100")
}

func (m *AddressMap) addEntry(entry string) (problem string) {
	old, to, _ := strings.Cut(strings.TrimSpace(entry), "=")
	name, ip, isMember := strings.Cut(to, "@")
	if !isMember {
		old, to = canonical(old), canonical(to)
		switch {
		case !isHost(old) || !isHost(to) || isLocal(old):
			return "is neither a member nor a pair of addresses"
		case m.Hosts[old] != "":
			return "repeats an address"
		}
		m.Hosts[old] = to
		return ""
	}
	ip = canonical(ip)
	switch {
	case old == "" || !nameForm.MatchString(name):
		return "has an invalid name"
	case !net.ParseIP(ip).IsGlobalUnicast():
		return "has no IP address that other machines can reach"
	case slices.ContainsFunc(m.Members,
		func(x MappedMember) bool { return x.Old == old || x.New == name || x.IP == ip }):
		return "repeats a name or an address"
	}
	m.Members = append(m.Members, MappedMember{Old: old, New: name, IP: ip})
	return ""
}

// Resolve adds the addresses that the members had. If it returns an error, the map is unchanged.
func (m *AddressMap) Resolve(old []object.ClusterMember) error {
	var names []string
	for _, was := range old {
		names = append(names, was.Name)
		// It would be left out by mistake, unless the entry leads its host name to another member.
		to := m.Hosts[canonical(was.Name)]
		if to != "" && m.indexOf(was.Name) < 0 &&
			!slices.ContainsFunc(m.Members, func(x MappedMember) bool { return x.IP == to }) {
			return syntaxError(fmt.Sprintf("entry of member %q lacks a new name or address", was.Name))
		}
	}
	for _, member := range m.Members {
		if !slices.Contains(names, member.Old) {
			return fail.New(fail.Usage, fmt.Errorf("--map: member %q not found in the backup", member.Old),
				"its members are "+strings.Join(names, ", "))
		}
	}
	for _, was := range old {
		hosts := HostsOf(slices.Concat(was.PeerURLs, was.ClientURLs))
		i := m.indexOf(was.Name)
		if i < 0 {
			m.LeftOut = append(m.LeftOut, hosts...)
			continue
		}
		m.Members[i].OldHosts = hosts
		for _, host := range hosts {
			if m.Hosts[host] == "" {
				m.Hosts[host] = m.Members[i].IP
			}
		}
	}
	return nil
}

// MemberAt returns the member that had the host of one of the URLs.
func (m *AddressMap) MemberAt(urls []string) (MappedMember, bool) {
	for _, host := range HostsOf(urls) {
		for _, member := range m.Members {
			if slices.Contains(member.OldHosts, host) {
				return member, true
			}
		}
	}
	return MappedMember{}, false
}

// ReusesHost reports whether a new member has the address of an old one.
func (m *AddressMap) ReusesHost() bool {
	return slices.ContainsFunc(m.Members,
		func(x MappedMember) bool { return m.Hosts[x.IP] != "" || slices.Contains(m.LeftOut, x.IP) })
}

// CheckClone refuses a resolved map that leads to the address of an old member, which continues to run.
func (m *AddressMap) CheckClone() error {
	old, used := slices.Clone(m.LeftOut), slices.Sorted(maps.Values(m.Hosts))
	for _, x := range m.Members {
		old, used = append(old, x.OldHosts...), append(used, x.IP)
	}
	return CheckCloneApart(used, old)
}

// CheckCloneApart refuses a clone that has one of the original's hosts.
func CheckCloneApart(clone, original []string) error {
	for _, host := range clone {
		if slices.Contains(original, host) {
			return fail.Refused(fmt.Errorf("the clone would use %s, an address of the original", host),
				"give every member a new address with --map")
		}
	}
	return nil
}

// Entries returns the map as it was typed; "" for nil.
func (m *AddressMap) Entries() string {
	if m == nil {
		return ""
	}
	return m.Text
}

// Apply returns the members of the new cluster. Those of a second etcd on the same hosts move with them.
func (m *AddressMap) Apply(old []object.ClusterMember) (moved []object.ClusterMember) {
	for _, was := range old {
		if _, ok := m.MemberAt(was.PeerURLs); ok || m.indexOf(was.Name) >= 0 {
			moved = append(moved, object.ClusterMember{
				Name: m.newName(was.Name), PeerURLs: m.newURLs(was.PeerURLs),
				ClientURLs: m.newURLs(was.ClientURLs),
			})
		}
	}
	return moved
}

// OldName returns the name that a member of the new cluster had.
func (m *AddressMap) OldName(name string) string {
	if i := slices.IndexFunc(m.Members, func(x MappedMember) bool { return x.New == name }); i >= 0 {
		return m.Members[i].Old
	}
	return name
}

func (m *AddressMap) indexOf(old string) int {
	return slices.IndexFunc(m.Members, func(x MappedMember) bool { return x.Old == old })
}

func (m *AddressMap) newName(old string) string {
	if i := m.indexOf(old); i >= 0 {
		return m.Members[i].New
	}
	return old
}

func (m *AddressMap) newURLs(old []string) (all []string) {
	for _, u := range old {
		all = appendNew(all, m.replaceHosts(u))
	}
	return all
}

// HostsOf returns the hosts of URLs, except those that lead each machine to itself.
func HostsOf(urls []string) (all []string) {
	for _, raw := range urls {
		if u, err := url.Parse(raw); err == nil && isHost(u.Hostname()) && !isLocal(u.Hostname()) {
			all = appendNew(all, canonical(u.Hostname()))
		}
	}
	return all
}

func appendNew(all []string, one string) []string {
	if slices.Contains(all, one) {
		return all
	}
	return append(all, one)
}

// canonical returns the one spelling of an IP address or a DNS name.
func canonical(host string) string {
	if ip := net.ParseIP(strings.Trim(host, "[]")); ip != nil {
		return ip.String()
	}
	return strings.ToLower(host)
}

func isHost(host string) bool { return net.ParseIP(host) != nil || nameForm.MatchString(host) }

func isLocal(host string) bool {
	return address.IsLoopbackHost(host) || net.ParseIP(host).IsUnspecified()
}
