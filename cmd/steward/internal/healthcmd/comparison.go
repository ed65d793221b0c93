package healthcmd

import (
	"time"

	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// comparison says which data of the members were compared. A difference is a finding.
type comparison struct {
	Members  int       `json:"members"`
	Revision int64     `json:"revision"`
	Behind   int64     `json:"revisions_behind"`
	Fresh    bool      `json:"fresh"`
	Time     time.Time `json:"time"` // the hashes are no newer
}

// comparisonOf returns nil unless two members were compared.
func comparisonOf(v *probe.View) *comparison {
	c := &comparison{Fresh: !v.Kept, Time: v.HashedAt.UTC().Truncate(time.Millisecond)}
	if c.Members, c.Revision = v.Compared(); c.Members < 2 {
		return nil
	}
	for _, a := range v.Answers {
		if a.Hash != nil && a.Hash.Revision == c.Revision {
			c.Behind = max(c.Behind, a.Revision-c.Revision)
		}
	}
	return c
}

func (c *comparison) printAge(p *term.Page, now time.Time) {
	age := term.Age(now.Sub(c.Time))
	if c.Fresh {
		p.Line("Data of %d members compared %s ago, at revision %d.", c.Members, age, c.Revision)
		return
	}
	p.Line("Data of %d members compared as of a compaction at least %s ago, at revision %d (%d behind).",
		c.Members, age, c.Revision, c.Behind)
}
