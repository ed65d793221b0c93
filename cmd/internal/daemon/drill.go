package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/restore"
	"etcd-steward/restore/drill"
)

// refuseDrills refuses a schedule of drills on a master, unless the configuration allows it.
func refuseDrills(cl *config.Cluster) error {
	if cl.Schedules().Drill.IsNever() || cl.Drill.AllowIdentityOnMaster {
		return nil
	}
	why := whyMaster(cl)
	if why == "" {
		return nil
	}
	return fail.Refused(fmt.Errorf("cluster %s: refusing scheduled drills on a master: %s", cl.Name, why),
		"schedule them on another machine, with snapshot.schedule: never; or accept that an intruder here "+
			"can read every backup, with drill.allow_identity_on_master: true")
}

// whyMaster returns why this machine counts as a master; "" if it does not.
func whyMaster(cl *config.Cluster) string {
	// The daemon's user may be unable to see the control plane, so its own work counts too.
	if !cl.Schedules().Snapshot.IsNever() && slices.ContainsFunc(cl.Endpoints, leadsHere) {
		return "this daemon backs up an etcd of this machine"
	}
	m := host.Detect("/")
	found := m.Part("kube-apiserver")
	for i := range m.Etcds {
		if !m.Etcds[i].Bare() {
			found = append(found, &m.Etcds[i])
		}
	}
	if len(found) == 0 {
		return ""
	}
	return "this machine runs " + found[0].Label()
}

// leadsHere reports whether an endpoint is on this machine. The unit forbids netlink, and so the list of the
// machine's addresses. Instead, a route to an own address begins at that address. No packet is sent.
func leadsHere(endpoint string) bool {
	u, err := url.Parse(endpoint)
	if err != nil || address.IsHere(endpoint) {
		return err == nil
	}
	ip, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		return false
	}
	to := net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, 1))
	conn, err := net.DialUDP("udp", nil, to)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	from, ok := conn.LocalAddr().(*net.UDPAddr)
	return ok && from.IP.Equal(to.IP)
}

// runDrill rehearses a restore of the newest revision.
func runDrill(ctx context.Context, c *cluster) error {
	log := c.log.With("job", "drill")
	machine := host.Detect("/")
	res, err := drill.Run(ctx, drill.Options{
		Repo: c.repo.Repo, Identities: c.identities, Scratch: filepath.Join(c.spool, "scratch"), Host: c.host,
		Program: drill.ProgramOf(machine, ""), Quota: machine.Quota(""),
		Etcd: c.drillEtcd, NoAPI: "stewardd starts no API server", Progress: stages(log),
		Note: func(format string, a ...any) { log.Warn("drill detail", "note", fmt.Sprintf(format, a...)) },
	})
	if errors.Is(err, restore.ErrNoSpace) { // not final, unlike a refusal
		return fail.Hint(errors.New(err.Error()), "free some space, or set snapshot.spool")
	} else if err != nil {
		return err
	}
	log.Info("drilled", "ok", res.OK, "id", res.Snapshot, "revision", res.Revision, "keys", res.Keys,
		"seconds", res.Seconds, "restore_seconds", res.RestoreSeconds, "etcd", res.Etcd)
	err = c.repo.Marks().PutDrill(ctx, res.Drill)
	if key, ignored := c.trust.IgnoredElsewhere(); ignored {
		log.Warn("other machines ignore this drill: key not pinned as a verifier", "key", key.String())
	}
	if res.OK {
		return err
	}
	if err != nil {
		log.Error("failed drill not recorded", "error", err, "hint", hintOf(err))
	}
	return fail.New(fail.Wanting, errors.New("the drill has failed: "+res.Problem),
		hint.F("run `{steward drill --no-standby}` for details, and `{steward backup create}` for a new backup"))
}

// The metrics of drills, whichever machine ran them.
var (
	mDrill   = metric("drill_timestamp_seconds", "When the last drill ended.")
	mDrillOK = metric("drill_ok", "0 after a failed drill, until one passes with that backup or a newer one.")

	mDrillSuccess = metric("drill_success_timestamp_seconds", "When the last successful drill ended.")
	mDrillSeconds = metric("drill_duration_seconds", "Duration of the last successful drill.")
	mDrillRestore = metric("drill_restore_seconds",
		"How long the last successful drill took until etcd answered.")
)

func collectDrills(to sink, drills []coord.Drill) {
	if len(drills) == 0 {
		return
	}
	_, failed := coord.StandingDrillFailure(drills)
	timestamp(to, mDrill, drills[0].At)
	gauge(to, mDrillOK, truth(!failed))
	if d, ok := coord.LastProvenDrill(drills); ok {
		timestamp(to, mDrillSuccess, d.At)
		gauge(to, mDrillSeconds, d.Seconds)
		gauge(to, mDrillRestore, d.RestoreSeconds)
	}
}
