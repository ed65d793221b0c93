package survivor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Verdict is what several data directories of one cluster prove.
type Verdict struct {
	// Ranked are the directories, the one with the newest entry first.
	Ranked []*Directory `json:"directories"`
	// Voters is the number of voters by the newest directory, and Quorum how many of them elect a leader.
	Voters int `json:"voters"`
	Quorum int `json:"quorum"`
	// Found are the voters whose directories have their whole log, Running those that run elsewhere.
	Found   []string `json:"found"`
	Running []string `json:"running,omitempty"`
	// Complete means that the first directory has every write that was ever acknowledged.
	Complete bool `json:"complete"`
	// Stored is set if the store has a backup and no member's data is sound.
	Stored *StoredPoint `json:"stored,omitempty"`

	// Outrun is the revision of members that run with the same IDs, and lack writes of the first directory.
	Outrun object.Revision `json:"running_revision,omitempty"`

	startable []string // those of Found on which etcd starts as they are

	// The hints repeat these options.
	sources    []Source
	otherFlags func() []string
}

// Best returns the directory to continue with.
func (v Verdict) Best() *Directory { return v.Ranked[0] }

// judge ranks directories, and compares them with the members that run elsewhere.
func judge(dirs []*Directory, running []Running) (Verdict, error) {
	if len(dirs) == 0 {
		return Verdict{}, errors.New("no data directory")
	}
	v := Verdict{Ranked: slices.Clone(dirs)}
	slices.SortStableFunc(v.Ranked, func(a, b *Directory) int {
		return cmp.Or(strings.Compare(a.Damage, b.Damage), cmp.Compare(a.doubts(), b.doubts()),
			b.newest().Compare(a.newest()), strings.Compare(a.Flaw, b.Flaw),
			strings.Compare(a.Obstacle, b.Obstacle))
	})
	best := v.Best()
	running, v.Outrun = withoutOutrun(running, best)
	runs := func(id uint64) bool {
		return slices.ContainsFunc(running, func(r Running) bool {
			return uint64(r.Member) == id && (best.Cluster == 0 || r.Cluster == best.Cluster)
		})
	}
	if best.Damage != "" {
		return v, best.refuseDamaged(fmt.Errorf("the data of %s cannot be used: %s", best.Path, best.Damage),
			"pass another member's directory with --from, or this one and an older snapshot: --from DIR --from FILE; "+
				"if this is a copy of a running etcd's files, stop etcd and copy them again")
	}
	for _, d := range v.Ranked {
		if d.Cluster != 0 && best.Cluster != 0 && d.Cluster != best.Cluster {
			return v, fail.New(fail.Usage, fmt.Errorf("%s belongs to cluster %s, %s to cluster %s", best.Path,
				best.Cluster, d.Path, d.Cluster), "pass the directories of one cluster")
		}
	}
	trusted := 0 // voters whose disks show no lost write
	for _, m := range best.Members {
		if m.Learner {
			continue
		}
		v.Voters++
		name := cmp.Or(m.Name, fmt.Sprintf("%x", m.ID))
		switch {
		case slices.ContainsFunc(dirs, func(d *Directory) bool {
			return d.isLast() && uint64(d.Member) == m.ID
		}):
			v.Found = append(v.Found, name)
			if slices.ContainsFunc(dirs, func(d *Directory) bool {
				return d.isLast() && uint64(d.Member) == m.ID && d.Obstacle == ""
			}) {
				v.startable = append(v.startable, name)
			}
			if hasTrusted(dirs, m.ID) {
				trusted++
			}
		case runs(m.ID):
			v.Running = append(v.Running, name)
		}
	}
	v.Quorum = v.Voters/2 + 1
	// Every quorum that acknowledged a write shares a voter with these.
	// An old database may not know all voters.
	outdated := best.Obstacle != "" && best.reconfigured > best.Applied.Index
	v.Complete = best.intact() && trusted > v.Voters-v.Quorum && !outdated
	return v, nil
}

// intact reports whether the database and the whole log are of use.
func (d *Directory) intact() bool { return d.Flaw+d.Damage+d.Doubt+d.LogDamage == "" }

// hasLostWrites reports whether the disk has lost something that etcd had synced. Nothing would show that it
// has also lost the end of the log.
func (d *Directory) hasLostWrites() bool { return d.Obstacle != "" || d.outlastsLog }

func hasTrusted(dirs []*Directory, member uint64) bool {
	return slices.ContainsFunc(dirs, func(d *Directory) bool {
		return d.isLast() && uint64(d.Member) == member && !d.hasLostWrites()
	})
}

// doubts ranks a sound database before a damaged one, unless it is a member that lacks writes of a salvage.
func (d *Directory) doubts() int {
	if d.Doubt == "" && !d.stale {
		return 0
	}
	return 1
}

// isLast reports whether it counts as the last state of its member. So does a directory that was copied too
// early: a person has to rule that out.
func (d *Directory) isLast() bool { return d.intact() && !d.Archived }

// newest returns the position of the last entry that can be recovered. Raft's rule makes it comparable: a log
// that ends at a higher one has every committed entry below it.
func (d *Directory) newest() Position {
	if d.Flaw == "" {
		return d.Last
	}
	return d.Applied
}

// refuse returns an error if etcd can simply be started, which loses nothing.
func (v Verdict) refuse() error {
	here, running := strings.Join(v.startable, ", "), strings.Join(v.Running, ", ")
	switch {
	case len(v.Running) >= v.Quorum:
		next, best := hint.F("{steward health}"), v.Best()
		if best.Name != "" && !slices.Contains(v.Running, best.Name) && best.Doubt+best.Obstacle != "" {
			next = hint.F("the others have the data; replace this member: {steward member replace %s}", best.Name)
		}
		return fail.Refused(fmt.Errorf("the quorum is not lost: %d of %d voters run (%s)", len(v.Running),
			v.Voters, running), next)
	case len(v.startable)+len(v.Running) < v.Quorum:
		return nil
	}
	err := fmt.Errorf("the quorum is not lost: the data of %d of %d voters is intact (%s)", len(v.startable),
		v.Voters, here)
	if v.Voters == 1 {
		err = fmt.Errorf("the quorum is not lost: %s is the only voter, and its data is intact", here)
	} else if running != "" {
		err = fmt.Errorf("%w, and %s runs", err, running)
	}
	return fail.Refused(err, "if "+lastStates+", start etcd on "+strings.Join(v.startable, " and on ")+
		`, which loses nothing; if not, or if etcd cannot start, repeat the command with --force "REASON"`)
}

// lastStates is the condition of every proof.
const lastStates = "these are the last states of the members, not older copies"

const othersWrites = "Writes that only other directories have are lost."

// Proof says what the directories prove.
func (v Verdict) Proof() string {
	if v.Best().Salvage != nil {
		return "A salvage is not proven, because etcd's pages have no checksums."
	}
	if v.Best().Doubt != "" {
		return "The database is damaged: any key may be missing, outdated, or back from deletion."
	}
	if v.Voters == 1 && v.Best().Archived {
		return "The cluster had one member. Writes after this file was made are lost."
	}
	if v.Voters == 1 && !v.Best().intact() {
		return "The cluster has one member, and its log is not whole. The last writes may be lost."
	}
	if v.Voters == 0 {
		return "The cluster's members are unknown. " + othersWrites
	}
	of := fmt.Sprintf("%d of %d voters: ", len(v.Found), v.Voters)
	if v.Complete {
		return of + "every acknowledged write is here, if " + lastStates + "."
	}
	if v.lacking() <= 0 && slices.ContainsFunc(v.Ranked, (*Directory).hasLostWrites) {
		return of + "a disk has lost writes, so the end of its log may be lost too, with acknowledged writes."
	}
	return of + "the others may have had later writes. " + othersWrites
}

// lacking returns how many more directories would prove that no acknowledged write is lost.
func (v Verdict) lacking() int { return v.Voters - v.Quorum + 1 - len(v.Found) }
