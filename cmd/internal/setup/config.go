package setup

import (
	"bytes"
	"errors"
	"reflect"
	"slices"

	"go.yaml.in/yaml/v3"

	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
)

const configHeader = "# Written by `steward setup`, which keeps other settings and comments.\n" +
	"# steward.yaml.example explains every field.\n"

// editConfig returns a configuration with the answers. If they change no value, the text stays unchanged.
func editConfig(current []byte, a Answers) ([]byte, error) {
	var doc yaml.Node
	var before, after any
	if err := errors.Join(yaml.Unmarshal(current, &doc), yaml.Unmarshal(current, &before)); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if before == nil {
		out.WriteString(configHeader)
		doc = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}
	e := &editor{root: doc.Content[0]}
	e.setStore(a)
	e.setShared(a)
	e.setCluster(a)
	e.setRetention(a, a.Cluster)
	for _, s := range a.Secondaries {
		e.setSecondary(s, a)
	}
	for _, name := range a.Absent {
		e.removeCluster(name)
	}
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := errors.Join(e.err, enc.Encode(&doc), enc.Close(), doc.Decode(&after)); err != nil {
		return nil, err
	}
	if reflect.DeepEqual(before, after) {
		return current, nil
	}
	return out.Bytes(), nil
}

// editor changes fields of a configuration, and keeps the first error.
type editor struct {
	root    *yaml.Node
	cluster int // the index of the one that paths lead through
	err     error
}

func (e *editor) setStore(a Answers) {
	e.setValue(a.Store, "store")
	if a.Store == "" {
		return
	}
	e.setAzure(a.Azure)
	if store.AbilitiesOfURL(a.Store).Settings != store.S3Block {
		e.removeField("s3")
		return
	}
	e.setValue(a.Endpoint, "s3", "endpoint")
	e.setValue(a.Region, "s3", "region")
	e.setValue(a.PathStyle, "s3", "path_style")
	e.setValue(a.SSE, "s3", "sse")
	e.setValue(a.KMSKey, "s3", "kms_key")
	if a.StoreCA != nil {
		e.setValue(storeCAFile, "s3", "ca_file")
	}
	if a.Keys != (config.S3Keys{}) { // these would override the credentials
		for _, name := range []string{
			"profile", "access_key_id_file", "secret_access_key_file", "session_token_file",
		} {
			e.removeField("s3", name)
		}
	}
}

func (e *editor) setShared(a Answers) {
	if s := a.Shared; s != nil {
		e.removeField("encryption", "recipients_file")
		if len(s.Recipients) == 0 {
			e.setValue(true, "encryption", "none")
			e.removeField("encryption", "recipients")
		} else {
			e.setValue(s.Recipients, "encryption", "recipients")
			e.removeField("encryption", "none")
		}
		e.setValue(s.LockMode, "s3", "object_lock", "mode")
		e.setValue(s.LockDays, "s3", "object_lock", "days")
	}
	e.setValue(a.RosterKey, "trust", "roster_key")
	e.setValue(a.Hosts, "trust", "hosts")
}

func (e *editor) setCluster(a Answers) {
	if a.Cluster != config.DefaultCluster || len(a.Secondaries) > 0 {
		e.setValue(a.Cluster, "clusters", "name")
	}
	e.setValue(a.Endpoints, "clusters", "endpoints")
	e.setValue(a.Username, "clusters", "username")
	e.setValue(a.CAKeys, "clusters", "kit", "ca_keys")
	e.setValue(a.Heal, "clusters", "heal", "enabled")
	if a.Password != nil {
		e.removeField("clusters", "password_file")
	}
	if a.TLS != (host.ClientTLS{}) {
		e.removeField("clusters", "tls")
	}
}

func (e *editor) setSecondary(s Secondary, a Answers) {
	e.openCluster(s.Cluster)
	e.setValue(s.Etcd, "clusters", "secondary")
	e.setValue(s.Endpoints, "clusters", "endpoints")
	e.setValue(a.CAKeys, "clusters", "kit", "ca_keys")
	e.setValue(a.Heal, "clusters", "heal", "enabled")
	e.setRetention(a, s.Cluster)
}

func (e *editor) removeCluster(name string) {
	e.openCluster(name)
	list := e.root.Content[fieldIndex(e.root, "clusters")+1]
	list.Content = slices.Delete(list.Content, e.cluster, e.cluster+1)
}

// openCluster makes paths lead through the cluster of a name, which it adds if necessary. The first cluster
// must exist.
func (e *editor) openCluster(name string) {
	list := e.root.Content[fieldIndex(e.root, "clusters")+1]
	e.cluster = slices.IndexFunc(list.Content, func(cluster *yaml.Node) bool {
		i := fieldIndex(cluster, "name")
		return i >= 0 && cluster.Content[i+1].Value == name
	})
	if e.cluster < 0 {
		e.cluster, list.Content = len(list.Content), append(list.Content, &yaml.Node{Kind: yaml.MappingNode})
		e.setValue(name, "clusters", "name")
	}
}

// fieldIndex returns the index of a field's name in a mapping; -1 without it.
func fieldIndex(m *yaml.Node, name string) int {
	for i := 0; i+1 < len(m.Content); i += 2 {
		if m.Content[i].Value == name {
			return i
		}
	}
	return -1
}

// findField returns the node at a path, which leads through the current cluster. Missing ones are created, or
// else the result is nil.
func (e *editor) findField(create bool, path []string) *yaml.Node {
	n := e.root
	for _, name := range path {
		i := fieldIndex(n, name)
		if i < 0 && !create {
			return nil
		}
		if i < 0 {
			n.Kind, n.Tag, n.Value, i = yaml.MappingNode, "", "", len(n.Content)
			n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, &yaml.Node{})
		}
		if n = n.Content[i+1]; name != "clusters" {
			continue
		}
		if len(n.Content) == 0 {
			*n = yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
		}
		n = n.Content[e.cluster]
	}
	return n
}

// setValue sets a field, unless the value is zero.
func (e *editor) setValue(value any, path ...string) {
	if e.err != nil || reflect.ValueOf(value).IsZero() {
		return
	}
	n := e.findField(true, path)
	comment := n.LineComment
	if e.err = n.Encode(value); n.Kind == yaml.SequenceNode && path[0] != "trust" { // a pin is long
		n.Style = yaml.FlowStyle
	}
	n.LineComment = comment
}

func (e *editor) removeField(path ...string) {
	last := len(path) - 1
	if m := e.findField(false, path[:last]); m != nil {
		if i := fieldIndex(m, path[last]); i >= 0 {
			m.Content = slices.Delete(m.Content, i, i+2)
		}
	}
}

// Retention is a cluster's policy with the time zone in which it counts days.
type Retention struct {
	Policy   retention.Policy
	Timezone string
}

// RetentionOf returns the configured retention.
func RetentionOf(cl *config.Cluster) Retention { return Retention{cl.Policy(), cl.Snapshot.Timezone} }

// JoinRetention returns the retention of a machine that joins masters with the retention first. Only a new
// master takes that as it is. For a machine that already prunes, or that may delete what the masters cannot,
// the store must not shorten any rule.
func JoinRetention(own *config.Cluster, first Retention, isNew, isJanitor bool) Retention {
	out := RetentionOf(own)
	switch {
	case own.HasOwnRetention():
		return out
	case isNew && !isJanitor:
		return first
	case isNew:
		out.Timezone = first.Timezone
	}
	a, b := out.Policy, first.Policy
	out.Policy = retention.Policy{
		Last: max(a.Last, b.Last), Hourly: max(a.Hourly, b.Hourly), Daily: max(a.Daily, b.Daily),
		Weekly: max(a.Weekly, b.Weekly), Monthly: max(a.Monthly, b.Monthly),
		Within: max(a.Within, b.Within), AnyMoment: max(a.AnyMoment, b.AnyMoment),
	}
	return out
}

// setRetention lets the daemon prune without an identity, unless a person has decided about that.
func (e *editor) setRetention(a Answers, cluster string) {
	if path := []string{"clusters", "prune", "without_identity"}; e.findField(false, path) == nil {
		e.setValue(true, path...)
	}
	if a.Janitor {
		e.setValue(input.ScheduleNever, "clusters", "snapshot", "schedule")
	}
	r, ok := a.Retention[cluster]
	if !ok {
		return
	}
	e.setValue(r.Timezone, "clusters", "snapshot", "timezone")
	p := r.Policy
	for i, n := range []int{p.Last, p.Hourly, p.Daily, p.Weekly, p.Monthly} {
		e.setValue(&n, "clusters", "retention", []string{"last", "hourly", "daily", "weekly", "monthly"}[i])
	}
	e.setValue(config.Duration(p.Within).String(), "clusters", "retention", "within")
	e.setValue(config.Duration(p.AnyMoment).String(), "clusters", "retention", "any_moment")
}
