package planner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore/install"
)

// KitOptions choose a node kit, and say what becomes of it. The zero value restores this machine's newest.
type KitOptions struct {
	Host, ID string
	// To is a directory that stands in for the machine. With Check, the kit is only read.
	To    string
	Check bool
	// Map has the members' new names and addresses, as in m1=n1@10.1.0.11.
	Map []string
	// OthersStay says that the map names successors in a cluster that goes on.
	OthersStay bool
	// SetAside says that the machine's data is renamed first.
	SetAside bool
	// CAKeys and Signed are files from which new certificates come.
	CAKeys, Signed []string
}

// ToMachine reports whether the kit is restored to this machine.
func (o KitOptions) ToMachine() bool { return o.To == "" && !o.Check }

func (o KitOptions) mapEntries() string { return strings.Join(o.Map, ",") }

// A RestoredKit says what the restore of a node kit will do, or has done.
type RestoredKit struct {
	*kit.Manifest
	*install.Plan
	Problems []kit.Problem `json:"problems"`
	Missing  []kit.Missing `json:"missing"`
	Started  []string      `json:"started,omitempty"`
	Next     []string      `json:"next,omitempty"`

	Map        *install.AddressMap `json:"map,omitempty"`
	Rewritten  []string            `json:"rewritten,omitempty"` // files that the map changes
	Renewals   []kit.Renewal       `json:"certificates,omitempty"`
	NeededKeys []string            `json:"needed_keys,omitempty"`

	repo       *repo.Repo
	identities []age.Identity
	args       []string // of the command that restores this kit
	brief      bool
	urls       map[string][]byte
}

// OpenKit finds, decrypts and reads the requested kit. Another version of this machine's kit keeps its map.
func (n *Node) OpenKit(ctx context.Context) (out *RestoredKit, content *kit.Kit, err error) {
	var id object.SnapshotID
	if version := n.Kit.ID; version != "" {
		if id, err = object.ParseSnapshotID(version); err != nil {
			return nil, nil, fail.New(fail.Usage, err, "")
		}
	}
	out, from, err := n.locateKit(ctx)
	if err != nil {
		return nil, nil, err
	}
	if id != "" && out.Map == nil && n.Kit.ToMachine() && n.waitingKit().Host == from {
		if out.Map, err = n.savedMap(); err != nil {
			return nil, nil, err
		}
	}
	content, err = out.loadKit(ctx, n, from, id)
	return out, content, err
}

// locateKit opens the repository, resolves the map, and returns the host whose kit is requested.
func (n *Node) locateKit(ctx context.Context) (out *RestoredKit, from string, err error) {
	out = &RestoredKit{}
	if out.Map, err = n.typedMap(); err != nil {
		return nil, "", err
	}
	if out.identities, err = n.IdentitiesOrAsk(ctx); err != nil {
		return nil, "", err
	}
	if out.repo, err = n.Repository(ctx); err != nil {
		return nil, "", err
	}
	from, err = out.chooseHost(ctx, n)
	return out, from, err
}

// loadKit reads a kit, and returns its content as it will be written.
func (k *RestoredKit) loadKit(ctx context.Context, n *Node, from string, id object.SnapshotID) (
	content *kit.Kit, err error,
) {
	k.Manifest, content, err = readKit(ctx, kit.StoreOf(k.repo.Documents()), from, id, k.identities)
	if err != nil {
		if n.Kit.ToMachine() {
			err = hintKitTrust(err)
		}
		return nil, err
	}
	k.Missing, k.args = content.Missing, []string{"--host", k.Host, "--id", string(k.ID)}
	k.NeededKeys = content.NeededKeys()
	if n.Kit.To == "" {
		k.urls = content.TakeURLs()
	}
	if k.Map != nil {
		k.args = append(k.args, "--map", k.Map.Text)
	}
	if k.Map != nil && n.Kit.OthersStay {
		k.args = append(k.args, "--others-stay")
	}
	if n.Kit.SetAside {
		k.args = append(k.args, "--set-aside")
	}
	k.args = slices.Concat(k.args, flagWords("--ca-key", n.Kit.CAKeys...),
		flagWords("--signed", n.Kit.Signed...), n.Hints.Reading)
	return content, k.adaptKit(n, content)
}

// readKit returns a host's newest kit, or the one with an ID, and its content.
func readKit(ctx context.Context, all kit.Store, host string, id object.SnapshotID, ids []age.Identity) (
	*kit.Manifest, *kit.Kit, error,
) {
	found, err := all.Choose(ctx, host, id)
	if err != nil {
		return nil, nil, err
	}
	archive, err := all.Open(ctx, found, ids)
	if errors.Is(err, envelope.ErrDamaged) {
		err = fail.New(fail.Wanting, err, "restore an older version with --id; if this one was overwritten, docs/reference/security.md recovers it")
	}
	if err != nil {
		return nil, nil, err
	}
	k, err := kit.Read(archive)
	if err != nil {
		return nil, nil, fail.Refused(fmt.Errorf("node kit %s of %s: %w", found.ID, found.Host, err),
			hint.F("its host may be compromised: restore an older one with --id, and see `steward backup trust`"))
	}
	return found, k, nil
}

// PlanKit decides what happens to each file.
func (n *Node) PlanKit(k *kit.Kit) (*install.Plan, error) {
	if omitted := k.OmittedCAKeys(); k.Files() == 0 && len(omitted) > 0 {
		return nil, fail.New(fail.Wanting, errors.New("the node kit is empty: it was stored without kit.ca_keys"),
			hint.F("copy these back from where you keep them: %s", strings.Join(omitted, ", ")))
	}
	if dir := n.Kit.To; dir != "" {
		return install.PrepareDir(k, dir)
	}
	if os.Geteuid() != 0 && !n.DryRun {
		return nil, fail.New(fail.Usage, errors.New("only root can restore a kit to the machine"),
			"run it as root, or pass --to DIR")
	}
	if err := checkKitAddress(k); err != nil {
		return nil, err
	}
	m := *n.Machine()
	if n.DryRun && n.Kit.SetAside {
		m.Etcds = nil
	}
	return install.Prepare(k, &m, time.Now())
}

var errKitElsewhere = errors.New("the kit is for another machine")

func checkKitAddress(k *kit.Kit) error {
	for _, url := range k.Peers {
		if err := address.CheckHere(url); err != nil && !address.IsLoopback(url) {
			return fail.Refused(fmt.Errorf("%w: %w", errKitElsewhere, err),
				"give this machine the address of "+k.Host+", name its new one with --map OLD=NEW@IP, or restore to another directory: --to DIR")
		}
	}
	return nil
}

// ExecuteKit writes the files, and starts the programs of the machine.
func (n *Node) ExecuteKit(ctx context.Context, out *RestoredKit, content *kit.Kit) (err error) {
	if out.Dir == "" {
		if err := n.recordKit(out); err != nil {
			return err
		}
		if err := n.KeepURLs(out.repo, out.urls); err != nil {
			return err
		}
		if err := install.HoldEtcds(ctx, control.New(n.Machine())); err != nil {
			return err
		}
		if out.Plan, err = n.PlanKit(content); err != nil {
			return err
		}
	}
	if err := out.Execute(ctx); err != nil {
		return err
	}
	if out.Dir == "" {
		m := n.Machine()
		if out.Started, err = out.Boot(ctx, control.New(m)); err != nil {
			return fail.Hint(fmt.Errorf("the files are restored, but not everything was started: %w", err),
				fail.AdviceOf(err).Or(hint.Plain("run the same command again")))
		}
		return os.Remove(filepath.Join(n.StateDir, unfinishedKit))
	}
	return nil
}

// CheckEncryption decrypts real objects of the newest restore point with the keys in a kit: one of each type
// and key. A key on disk need not be the one that the API server uses.
func (n *Node) CheckEncryption(ctx context.Context, of *RestoredKit, k *kit.Kit, scratch string) (
	found []kit.Problem, err error,
) {
	keyring, err := k.Encryption()
	if err != nil {
		return nil, err
	}
	o := backup.ViewOptions{Repo: of.repo, Identities: of.identities, Progress: n.Progress, Scratch: scratch}
	l, err := point.Locate(ctx, of.repo, point.Point{}, point.Options{Identities: o.Identities})
	if errors.Is(err, point.ErrNone) {
		n.Note("no backup to check the kit with: only the kit itself was checked")
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	v, err := backup.OpenView(ctx, l.Snapshot, o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	for kv, err := range v.Get(ctx, l, query.Prefix("/")) {
		if err != nil {
			return nil, err
		}
		if bad := keyring.Check(kv.Key, kv.Value); bad != nil {
			found = append(found, kit.Problem{Path: "backup " + string(l.Snapshot.ID), Problem: bad.Error()})
		}
	}
	return found, nil
}

// startsEtcd matches the line of a unit that starts etcd's program.
var startsEtcd = regexp.MustCompile(`(?m)^ExecStart=(/\S*/etcd)(?:\s|$)`)

// CheckEtcdProgram refuses a kit whose units start etcd from a path that this machine lacks.
func (n *Node) CheckEtcdProgram(k *kit.Kit) error {
	var lacking string
	for _, e := range k.Entries {
		for _, line := range startsEtcd.FindAllSubmatch(e.Data, -1) {
			lacking = string(line[1])
			isInKit := func(e kit.Entry) bool { return e.Path == lacking }
			if disk.Exists(n.Machine().Path(lacking)) || slices.ContainsFunc(k.Entries, isInKit) {
				return nil
			}
		}
	}
	if lacking == "" {
		return nil
	}
	return fail.Refused(fmt.Errorf("the node kit starts %s, which this machine lacks", lacking),
		"install the cluster's version of etcd at that path, or link it there")
}
