package cli

import (
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// policyBlock matches a role's policy, a JSON block in docs/reference/security.md.
var policyBlock = regexp.MustCompile("(?ms)^```json policy=(backup|janitor|restore|compact)\n(.*?)^```$")

// GiveRoles creates the accounts. Their permissions apply to the cluster main below a prefix of the bucket.
func GiveRoles(t *testing.T, s3 *lab.S3, prefix string) {
	t.Helper()
	for _, role := range []string{"backup", "janitor", "restore", "compact"} {
		s3.CreateUser(role, role+role)
	}
	allowRoles(t, s3, prefix, "main")
}

// allowRoles replaces the bucket's policy. cluster can be a pattern.
func allowRoles(t *testing.T, s3 *lab.S3, prefix, cluster string) {
	t.Helper()
	text, err := os.ReadFile(lab.Path("docs/reference/security.md"))
	if err != nil {
		t.Fatal(err)
	}
	var all []map[string]any
	n := 0
	for _, m := range policyBlock.FindAllStringSubmatch(string(text), -1) {
		role := m[1]
		var doc struct{ Statement []map[string]any }
		filled := strings.NewReplacer("BUCKET", s3.Bucket, "PREFIX", prefix, "CLUSTER", cluster).Replace(m[2])
		if err := json.Unmarshal([]byte(filled), &doc); err != nil {
			t.Fatalf("policy %s in docs/reference/security.md: %v", role, err)
		}
		for _, st := range doc.Statement {
			all = grant(t, all, st, role)
			n++
		}
	}
	if n < 14 {
		t.Fatalf("docs/reference/security.md has %d statements", n)
	}
	doc, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": all})
	if err != nil {
		t.Fatal(err)
	}
	s3.PutBucketPolicy(string(doc))
}

// grant adds a statement to a role's policy. A statement that another role already has is shared: the server
// keeps the policy in an extended attribute of at most 4 KiB.
func grant(t *testing.T, all []map[string]any, st map[string]any, role string) []map[string]any {
	t.Helper()
	text := func(m map[string]any) string {
		m = maps.Clone(m)
		delete(m, "Sid")
		delete(m, "Principal")
		b, err := json.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for _, other := range all {
		if text(other) == text(st) {
			who := other["Principal"].(map[string]any)
			who["AWS"] = append(who["AWS"].([]string), role)
			return all
		}
	}
	st["Principal"] = map[string]any{"AWS": []string{role}}
	delete(st, "Sid")
	return append(all, st)
}
