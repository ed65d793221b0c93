package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
)

// IsPackaged reports whether an etcd without settings is only what a package has installed. etcd's default
// URLs are no choice of a person, unless the backups show that the cluster lives on loopback too.
func (m Master) IsPackaged() bool {
	relation := m.Store.Clusters.Judge(m.Disk.data()).Relation
	isOwn := m.Disk.Revision > firstRevision && relation == timeline.RelationContinues
	isShared := slices.ContainsFunc(m.Store.Members, Member.isOutside)
	lacksBackups := m.CardUnwritten && m.Store.State == fact.Absent && !m.Disk.mayHaveKeys()
	return !isOwn && (isShared || lacksBackups)
}

func (d Disk) mayHaveKeys() bool {
	return d.State != NoData && d.Revision != firstRevision && (d.Revision > 0 || d.State != Sound)
}

// clearing lets a step first set the data of a package's etcd aside. Only a person gives up its keys.
func (s *scene) clearing(c Choice) Choice {
	isOfAll := c.Action == AskMap || (c.Action.Weight() == Restore.Weight() && c.Action != Continue)
	isJoining := slices.Contains([]Action{AskReplaced, RestoreKit, Rejoin, Resume, Continue}, c.Action)
	for _, m := range s.masters {
		// Without a node kit, a restore plan uses that etcd, and shows what its data loses.
		getsKit := s.Mapped || c.Action == AskMap || (m.HasKit && !s.isGone(m.Self))
		isConcerned := (isOfAll && getsKit) || (isJoining && slices.Contains(c.On, m.Host))
		if !isConcerned || m.Packaged == nil || m.Packaged.State == NoData {
			continue
		}
		if m.Packaged.mayHaveKeys() && !slices.Contains(s.Wiped, m.Host) && !s.isGivenUp(m.Self) {
			return s.askPackaged(m)
		}
		c.Clears = append(c.Clears, m.Host)
	}
	if len(c.Clears) > 0 {
		c.Does += fmt.Sprintf(" First stop the etcd that a package has started on %s, and rename its data.",
			list(c.Clears))
	}
	return c
}

func (s *scene) askPackaged(m Master) Choice {
	keys := "may have keys"
	if m.Packaged.Revision > firstRevision {
		keys = fmt.Sprintf("has keys, at revision %d", m.Packaged.Revision)
	}
	flags := slices.Concat(s.PointFlags, s.answers(m.Host))
	if s.Move != (Move{}) && len(s.PointFlags) == 0 {
		flags = append(flags, "--map", s.Move.String())
	}
	return Choice{
		Order: Order{Action: AskPackaged}, On: []string{m.Host},
		Found: fmt.Sprintf("An etcd without settings is in the way on %s. It is no part of the cluster, and %s.",
			m.Host, keys),
		Loses: fmt.Sprintf("Its keys are not merged. They stay in %s, under another name.", m.Packaged.Dir),
		Next:  hint.F("to give them up: {steward recover %s}", flags),
	}
}

// adoptCard writes the card that a person has given to one working master, so that its daemon can start.
func (s *scene) adoptCard(side Side) (Choice, bool) {
	m := s.masters[0]
	return Choice{
		Order: Order{Action: ApplyCard}, On: []string{m.Host},
		Found: "etcd works on " + m.Host + ", but steward is not set up there.",
		Does:  "Write the settings of the recovery card, and start stewardd.",
	}, len(s.masters) == 1 && m.CardUnwritten && m.Foreign == "" && side.Has(m.Self)
}
