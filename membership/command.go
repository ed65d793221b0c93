package membership

import (
	"fmt"
	"regexp"
	"strconv"
)

var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// argument returns a member's name for a command, or its ID if the name is not unique or not one word for a
// shell. Members choose their names freely.
func (c *Cluster) argument(m Member) string {
	n := 0
	for _, x := range c.Members {
		if x.Name == m.Name {
			n++
		}
	}
	if n == 1 && plainName.MatchString(m.Name) && m.Name != Operator {
		return m.Name
	}
	return m.ID.String()
}

var numbered = regexp.MustCompile(`^(.*?)([0-9]{1,3})$`)

// freeName proposes the name of a further member: the next number, if the names are numbered.
func (c *Cluster) freeName() string {
	prefix, highest, width := "", -1, 0
	for _, m := range c.Members {
		if m.Name == "" {
			continue
		}
		parts := numbered.FindStringSubmatch(m.Name)
		if parts == nil || highest >= 0 && parts[1] != prefix || !plainName.MatchString(m.Name) {
			return "NAME"
		}
		n, _ := strconv.Atoi(parts[2]) // three digits
		prefix, highest, width = parts[1], max(highest, n), len(parts[2])
	}
	if highest < 0 {
		return "NAME"
	}
	return fmt.Sprintf("%s%0*d", prefix, width, highest+1)
}
