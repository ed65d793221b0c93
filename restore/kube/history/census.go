package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"etcd-steward/backup/query"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

const (
	// maxGroups bounds the rows of each list. Further objects are counted in the row named others.
	maxGroups = 50_000
	others    = "(others)"
	// plainText is the provider that does not encrypt.
	plainText = "identity"
)

// An Amount counts objects, and the bytes of their stored values.
type Amount struct {
	Objects int64 `json:"objects"`
	Bytes   int64 `json:"bytes"`
}

func (a *Amount) addObject(size int) { a.Objects, a.Bytes = a.Objects+1, a.Bytes+int64(size) }

// A CensusGroup is the objects of a type or of a namespace.
type CensusGroup struct {
	Name string `json:"name"`
	Amount
}

// A LargeKey is one of the keys with the largest values.
type LargeKey struct {
	Key   string `json:"key"`
	Bytes int64  `json:"bytes"`
}

// A KeyUse counts the objects of a type that are encrypted with one key.
type KeyUse struct {
	Type     string `json:"type"`
	Provider string `json:"provider"`
	Key      string `json:"key,omitempty"`
	Objects  int64  `json:"objects"`
	// Readable counts those that the available keys decrypt.
	Readable int64 `json:"readable"`
}

// A Census counts the objects of a restore point.
type Census struct {
	Prefix string `json:"prefix"`
	Total  Amount `json:"total"`
	Events Amount `json:"events"`
	// OtherKeys are no objects of this cluster, and not part of Total.
	OtherKeys Amount `json:"other_keys"`
	// Types and Namespaces have the largest first. The namespace of cluster-scoped objects is "".
	Types      []CensusGroup `json:"types"`
	Namespaces []CensusGroup `json:"namespaces"`
	Largest    []LargeKey    `json:"largest"`
	// Encryption covers Secrets, and every type with at least one encrypted object.
	Encryption []KeyUse `json:"encryption"`
	Problems   Problems `json:"problems"`

	top int
}

// TakeCensus counts the objects of a namespace, or all keys if that is empty. It keeps the top largest keys.
func TakeCensus(ctx context.Context, r *kube.Reader, namespace string, top int) (*Census, error) {
	c := &Census{Prefix: r.Prefix(), Largest: []LargeKey{}, Problems: Problems{}, top: top}
	types, namespaces, uses := groups{}, groups{}, keyUses{}
	span := query.Prefix("")
	if namespace != "" {
		span = r.Range(kube.Query{Namespace: namespace})
	}
	for kv, err := range r.Keys(ctx, span) {
		if err != nil {
			return nil, err
		}
		o, isObject := r.Object(kv)
		if namespace != "" && (!isObject || o.Namespace != namespace) {
			continue
		}
		if c.rankKey(kv.Key, int64(len(kv.Value))); !isObject {
			c.OtherKeys.addObject(len(kv.Value))
			continue
		}
		c.Total.addObject(o.Size)
		types.addTo(o.Type(), o.Size)
		namespaces.addTo(o.Namespace, o.Size)
		if _, err = o.Typed(); err != nil {
			c.Problems.addError(o, err)
		}
		c.Problems.addProblem(o, o.Unserved(), hint.Text{})
		uses.addUse(o, !errors.Is(err, kube.ErrEncrypted))
	}
	c.Events = types["events"].Amount
	c.Types, c.Namespaces, c.Encryption = types.bySize(), namespaces.bySize(), uses.relevant()
	return c, nil
}

func (c *Census) rankKey(key []byte, size int64) {
	rank := len(c.Largest)
	for rank > 0 && c.Largest[rank-1].Bytes < size {
		rank--
	}
	if rank < c.top {
		c.Largest = slices.Insert(c.Largest, rank, LargeKey{shorten(string(key)), size})
		c.Largest = c.Largest[:min(len(c.Largest), c.top)]
	}
}

type groups map[string]CensusGroup

func (all groups) addTo(name string, size int) {
	name = shorten(name)
	g, known := all[name]
	if !known && len(all) >= maxGroups {
		name, g = others, all[others]
	}
	g.Name = name
	g.addObject(size)
	all[name] = g
}

func (all groups) bySize() []CensusGroup {
	list := slices.AppendSeq([]CensusGroup{}, maps.Values(all))
	slices.SortFunc(list, func(a, b CensusGroup) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// keyUses are indexed by themselves without their counts.
type keyUses map[KeyUse]KeyUse

func (all keyUses) addUse(o *kube.Object, readable bool) {
	provider, key := o.Encryption()
	id := KeyUse{Type: shorten(o.Type()), Provider: cmp.Or(provider, plainText), Key: key}
	if _, known := all[id]; !known && len(all) >= maxGroups {
		id = KeyUse{Type: others, Provider: others}
	}
	use := cmp.Or(all[id], id)
	if use.Objects++; readable {
		use.Readable++
	}
	all[id] = use
}

func (all keyUses) relevant() []KeyUse {
	encrypted := map[string]bool{"secrets": true}
	for id := range all {
		encrypted[id.Type] = encrypted[id.Type] || id.Provider != plainText
	}
	list := []KeyUse{}
	for _, use := range all {
		if encrypted[use.Type] {
			list = append(list, use)
		}
	}
	slices.SortFunc(list, func(a, b KeyUse) int {
		return slices.Compare([]string{a.Type, a.Provider, a.Key}, []string{b.Type, b.Provider, b.Key})
	})
	return list
}

// Print writes the census for people, without its problems. A wide page has all types and namespaces.
func (c *Census) Print(p *term.Page) {
	other := ""
	if c.OtherKeys.Objects > 0 {
		other = c.OtherKeys.describe()
	}
	p.Fields("Prefix", c.Prefix, "Objects", c.Total.describe(),
		"Events", fmt.Sprintf("%s, %s of the bytes", c.Events.describe(), c.shareOf(c.Events)),
		"Other keys", other)
	c.printGroups(p, "type", c.Types)
	c.printGroups(p, "namespace", c.Namespaces)

	t := term.NewTable(">size", "largest keys")
	for _, k := range c.Largest {
		t.Row(term.Bytes(k.Bytes), k.Key)
	}
	p.Line("")
	p.Table(t)

	if len(c.Encryption) == 0 {
		return
	}
	t = term.NewTable("type", "encryption", ">total", ">readable")
	for _, use := range c.Encryption {
		key := use.Provider + ":" + use.Key
		if use.Provider == plainText {
			key = "none"
		}
		t.Row(use.Type, key, term.Count(use.Objects), term.Count(use.Readable))
	}
	p.Line("")
	p.Table(t)
}

func (c *Census) printGroups(p *term.Page, title string, all []CensusGroup) {
	if !p.Wide && len(all) > c.top+1 {
		rest := CensusGroup{Name: fmt.Sprintf("(%d more: -o wide)", len(all)-c.top)}
		for _, g := range all[c.top:] {
			rest.Objects, rest.Bytes = rest.Objects+g.Objects, rest.Bytes+g.Bytes
		}
		all = append(all[:c.top:c.top], rest)
	}
	t := term.NewTable(title, ">objects", ">size", ">%")
	for _, g := range all {
		t.Row(cmp.Or(g.Name, "(cluster-scoped)"), term.Count(g.Objects), term.Bytes(g.Bytes),
			c.shareOf(g.Amount))
	}
	p.Line("")
	p.Table(t)
}

func (c *Census) shareOf(a Amount) string {
	return fmt.Sprintf("%.0f%%", 100*float64(a.Bytes)/float64(max(1, c.Total.Bytes)))
}

func (a *Amount) describe() string {
	return fmt.Sprintf("%s (%s)", term.Count(a.Objects), term.Bytes(a.Bytes))
}
