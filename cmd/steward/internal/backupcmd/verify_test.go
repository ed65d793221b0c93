package backupcmd

import (
	"strings"
	"testing"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/hint"
)

func TestAdviceOnFalseIndex(t *testing.T) {
	key := object.IndexPrefix(object.Timeline{Cluster: 1, Cut: 1}) + "any"
	rep := &verify.Report{DamagedDocuments: []verify.Damage{{Key: key, Problem: "misdescribes a segment"}}}
	if got := adviseOnDamage(t.Context(), nil, rep, hint.Text{}).String(); !strings.HasPrefix(got, "delete the indexes") {
		t.Errorf("got %q", got)
	}
}
