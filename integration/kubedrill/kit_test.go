package kubedrill

import (
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/host"
)

// storeKitWithFile stores the node kit of a master whose API server has a flag that names a file.
func storeKitWithFile(r *rig, master repotest.Host, flag, content string) *kit.Manifest {
	t, root := r.t, r.t.TempDir()
	fixture.Put(t, root, "etc/kubernetes/file", content)
	fixture.Put(t, root, "etc/systemd/system/kube-apiserver.service",
		"[Service]\nExecStart=/bin/kube-apiserver "+flag+"=/etc/kubernetes/file\n")
	k, err := kit.Collect(host.Detect(root), kit.Options{})
	must(t, err)
	archive, err := k.Archive()
	must(t, err)
	ids, err := envelope.LoadIdentities(r.identity)
	must(t, err)
	id, _ := ids[0].(*age.X25519Identity)
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + r.store})
	must(t, err)
	main, err := repo.Open(t.Context(), st, "main")
	must(t, err)
	kits := kit.StoreOf(main.Trusting(master.Policy()).Documents())
	to := []age.Recipient{id.Recipient()}
	stored, _, err := kits.Put(t.Context(), master.Pin().Host, archive, to, time.Now())
	must(t, err)
	return stored
}
