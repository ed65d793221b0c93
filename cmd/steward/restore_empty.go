package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/restore/act"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
	"etcd-steward/restore/move"
)

// needsKit reports whether this machine is an empty master.
func needsKit(s *command.Session) bool {
	m := host.Detect("/")
	return m.Owner == nil && len(m.Missed) == 0 && install.CheckNoData(m) == nil &&
		(!command.HasMember(m) || isKitUnfinished(s))
}

// restoreOwnKit restores the kit of an empty machine on which a restore is planned, after a question. If the
// map was corrected, it does so again. What it leaves undone, checkConfigured refuses.
func restoreOwnKit(ctx context.Context, s *command.Session) error {
	switch remapped := waitingKit(s).hasOtherMap(s.FlagOrEnv("map", "")); {
	case s.Bool("dry-run"), s.IsSet("allow-unsigned"), remapped && !s.IsSet("map"):
		return nil
	case remapped:
		s.Note("this master's node kit was restored with another map: it is restored again")
	case !needsKit(s):
		return nil
	default:
		r, err := s.Repository(ctx)
		if err != nil {
			return err
		}
		hosts, err := kits.Of(r.Documents()).Hosts(ctx)
		if err != nil || !s.IsSet("map") && !slices.Contains(hosts, command.Hostname()) {
			return err
		}
		s.Note("this master is empty: it needs its node kit first")
	}
	out, content, err := openOwnKit(ctx, s)
	if err == nil {
		s.TypedIdentities = out.identities // a pipe cannot be read again
		err = planWholeKit(s, out, content)
	}
	if err == nil {
		err = s.Preview(out.printPlan)
	}
	if err == nil {
		err = s.Confirm(ctx, "Restore it to this machine?")
	}
	if err != nil {
		return err
	}
	return becomeMaster(ctx, s, out, content)
}

// openOwnKit reads this machine's kit: the version that was chosen before, or else the newest. A clone's map
// is checked first, as the kit's API server starts at once and would use the original's etcd.
func openOwnKit(ctx context.Context, s *command.Session) (*restoredKit, *kit.Kit, error) {
	if s.Bool("clone") && len(s.Words("map")) == 0 {
		return nil, nil, s.Usage(cloneNeedsMap)
	}
	out, from, err := locateKit(ctx, s)
	if err == nil && s.Bool("clone") {
		err = out.Map.CheckClone()
	}
	if err != nil {
		return nil, nil, err
	}
	before := waitingKit(s)
	if before.Host != from {
		before.ID = ""
	}
	content, err := out.loadKit(ctx, s, from, before.ID)
	return out, content, err
}

// planWholeKit is planKit for a restore that continues at once, and so cannot wait for signing requests.
func planWholeKit(s *command.Session, out *restoredKit, content *kit.Kit) (err error) {
	if open := out.requests(); len(open) > 0 {
		return fail.Refused(
			fmt.Errorf("%s needs a new certificate, and the kit lacks its authority's key", open[0].Path),
			"add --ca-key FILE; or, to sign it elsewhere, first: "+kitCommand(out.args))
	}
	out.Plan, err = planKit(s, content)
	return err
}

// becomeMaster writes a kit, and reads the configuration again, which depends on the machine's etcd.
func becomeMaster(ctx context.Context, s *command.Session, out *restoredKit, content *kit.Kit) (err error) {
	if err := executeKit(ctx, s, out, content); err != nil {
		return err
	}
	if s.Config, err = s.ResolveConfig(); err != nil {
		return err
	}
	return errors.Join(command.InferEtcd(s), s.Preview(out.printResult))
}

// checkJoinable wants this machine to have a configured etcd, or the plan to have its kit.
func checkJoinable(j *joined, party string) error {
	b, err := cluster.BasisOf(j.plan)
	if err != nil {
		return err
	}
	if k, offered := b.Kits[party]; offered && takesOffer(j.Session, b.Map) {
		return checkOffered(j.Session, k, b.Map)
	}
	return checkConfigured(j.Session, host.Detect("/"), b.Map.Entries())
}

// takesOffer reports whether this machine has no whole kit, or one with another map than the plan's.
func takesOffer(s *command.Session, m *move.Map) bool {
	return needsKit(s) || waitingKit(s).hasOtherMap(m.Entries())
}

// checkOffered refuses the kit of another host: any master can claim this machine's address in its own.
func checkOffered(s *command.Session, k cluster.Kit, m *move.Map) error {
	if m != nil || k.Host == command.Hostname() {
		return nil
	}
	return fail.Refused(
		fmt.Errorf("the plan offers the node kit of %s, but this machine is %s", k.Host, command.Hostname()),
		fmt.Sprintf("%s may be compromised; only if this machine replaces it: %s", k.Host, kitHint(s, k, "")))
}

// installOffered restores the kit that a plan names if this machine is empty, and updates the site. It also
// replaces another version that waits for data, if that has other encryption keys.
func installOffered(ctx context.Context, j *joined, site *act.Site, k cluster.Kit, m *move.Map) error {
	s := j.Session
	needed := takesOffer(s, m)
	if has := waitingKit(s); !needed && (has.Host != k.Host || has.ID == k.ID) {
		return nil
	}
	if err := checkOffered(s, k, m); needed && err != nil {
		return err
	}
	ids, err := site.Identities(ctx, j.plan)
	if err != nil {
		return err
	}
	out := &restoredKit{Map: m, repo: site.Repo, identities: ids}
	content, err := out.loadKit(ctx, s, k.Host, k.ID)
	if err == nil && !needed && content.EncryptsLike(host.Detect("/")) {
		return nil
	}
	if err == nil {
		err = planWholeKit(s, out, content)
	}
	if err == nil {
		err = becomeMaster(ctx, s, out, content)
	}
	if err != nil {
		return err
	}
	site.Machine, site.Etcd = host.Detect("/"), s.String("etcd")
	site.Access, err = s.Access()
	return err
}
