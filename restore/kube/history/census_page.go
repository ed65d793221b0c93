package history

import (
	"cmp"
	"fmt"

	"etcd-steward/internal/term"
)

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
