package main

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

// presentCluster is what is left of the cluster that a restore replaces.
type presentCluster struct {
	probe.Agreement
	answering int
	revision  revision.Revision // the highest of a member that answers, or of this machine's database
}

// aliveTimeout bounds the question whether the cluster still works.
const aliveTimeout = 3 * time.Second

// surveyPresent ignores all errors: a restore expects members to be down, and their data to be damaged.
func surveyPresent(ctx context.Context, access probe.Access, own *restore.Etcd) (p presentCluster) {
	if own != nil {
		_ = dbfile.Read(datadir.DBPath(own.DataDir), func(f *dbfile.File) (err error) {
			p.revision, _, err = f.Revisions()
			return err
		})
	}
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil {
		return p
	}
	p.Agreement, p.answering = v.Agreed(), len(v.Answering())
	for _, a := range v.Answering() {
		p.revision = max(p.revision, revision.Revision(a.Revision))
	}
	return p
}

// losses returns the warnings of a restore to a point. A clone's revisions are not those of the store.
func (p presentCluster) losses(to *point.Located, clone bool) (all []string) {
	if p.Quorum {
		all = append(all, fmt.Sprintf("THIS CLUSTER WORKS: %d of %s answer. Everything written after the "+
			"restore point, also from now on, will be lost. If only one member is broken: steward member "+
			"replace NAME; for Kubernetes objects: steward kube apply --help", p.answering,
			term.Counted(len(p.Members), "member", "members")))
	}
	if clone || p.revision <= to.Top {
		return all
	}
	text := fmt.Sprintf("etcd has reached revision %d, which is %d after the restore point; its data are "+
		"renamed, not backed up", p.revision, p.revision-to.Revision)
	if !p.Quorum && to.Revision == to.Top {
		text += "; to lose less: steward restore survivor"
	}
	return append(all, text)
}
