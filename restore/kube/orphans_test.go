package kube

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/restore/datadir"
)

// TestFindOrphans: an object is collected only if all its owners are missing. An encrypted owner may exist.
func TestFindOrphans(t *testing.T) {
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	object := func(name string, owners ...string) string {
		for i, owner := range owners {
			owners[i] = fmt.Sprintf(`{"name":%q,"uid":%[1]q}`, owner)
		}
		return fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{"name":%q,"uid":%[1]q,`+
			`"namespace":"shop","ownerReferences":[%s]}}`, name, strings.Join(owners, ","))
	}
	for key, value := range map[string]string{
		"namespaces/kube-system": object("kube-system"),
		"secrets/shop/sealed":    "k8s:enc:aescbc:v1:key1:0123",
		"pods/shop/parent":       object("parent"),
		"pods/shop/owned":        object("owned", "lost", "parent"),
		"pods/shop/unknown":      object("unknown", "sealed"),
		"pods/shop/orphan":       object("orphan", "lost"),
	} {
		_, err := c.Client(t).Put(t.Context(), "/kubernetes.io/"+key, value)
		if err != nil {
			t.Fatal(err)
		}
	}
	c.Stop(0)
	var got []string
	err := FindOrphans(t.Context(), datadir.DBPath(c.DataDir(0)), func(name string) {
		got = append(got, name)
	})
	if err != nil || !slices.Equal(got, []string{"pods/orphan -n shop"}) {
		t.Errorf("got %q, %v", got, err)
	}
}
