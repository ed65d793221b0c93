package setup

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

// maxCardCerts keeps a card short. A longer bundle is named among the things to keep.
const maxCardCerts = 3

// A Card has what an empty machine must know to restore a cluster, and names the secrets to keep beside it.
type Card struct {
	Config  *config.Config
	Cluster *config.Cluster
	// Masters are for a person to compare. Pinning them would hide the backups of later masters.
	Masters []trust.Pin
	// NoKit reports that no node kit is stored; CAKeys are the files that the kit omits.
	NoKit  bool
	CAKeys []string
	// Owner is the distribution that manages this etcd, or nil.
	Owner *host.Distribution
}

// Script returns the card as a shell script that creates the configuration, and replaces no file. After it,
// every command of the runbook works without flags.
func (c Card) Script() (string, error) {
	ca, err := c.storeCA()
	if err != nil {
		return "", err
	}
	settings, omitted, err := c.settings()
	if err != nil {
		return "", err
	}
	var b strings.Builder
	comment := func(format string, a ...any) { b.WriteString("# " + term.Clean(fmt.Sprintf(format, a...)) + "\n") }
	comment("RECOVERY CARD of cluster %s. It has no secrets. Keep it off the masters, with:", c.Cluster.Name)
	for _, thing := range c.thingsToKeep(ca != "", omitted) {
		comment("- %s", thing)
	}
	for _, pin := range c.Masters {
		comment("Master %s", pin)
	}
	for _, other := range c.Config.Copies {
		comment("A copy of the store is in %s", strings.TrimSpace(other.Store+" "+other.Server()))
	}
	comment("Save it as a file. Any command reads it: steward backup list --config FILE")
	fmt.Fprintf(&b, "(set -Ce; umask 077; mkdir -p %s\ncat >%s <<'END'\n%sEND\n", configDir, config.DefaultPath,
		settings)
	if ca != "" {
		fmt.Fprintf(&b, "umask 022; cat >%s <<'END'\n%sEND\n", storeCAFile, ca)
	}
	b.WriteString(")\n")
	switch login := store.AbilitiesOfURL(c.Config.Store).Settings; {
	case login == store.S3Block:
		comment("Then: export AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=...")
	case login == store.AzureBlock && c.Config.Azure.Identity == "":
		comment("Then, with the store's secret in FILE: %s", InstallAzureSecret(c.Config.Azure))
	}
	if c.Owner != nil && c.Owner.Controller != nil {
		comment("On a new machine, copy the program k0s, and do not start it. Then, as root:")
		comment("steward setup --from-card FILE; steward restore kit")
	} else if c.Owner != nil {
		comment("On a new server, first type as root: steward setup --from-card FILE")
		for _, step := range c.Owner.RestoreAdvice(host.ExportArgs(nil)) {
			comment("- %s", step)
		}
		return b.String(), nil
	}
	comment("On a new master with etcd installed, as root (or from elsewhere, with --ssh HOSTS):")
	comment("steward recover --card-file FILE")
	return b.String(), nil
}

// ReadCard returns the files that a recovery card creates.
func ReadCard(text []byte) ([]File, error) {
	card, err := config.ReadCard(text)
	if err != nil {
		return nil, err
	}
	files := []File{{Path: config.DefaultPath, Mode: 0o600, Owner: "root", Group: "root", Content: card.Settings}}
	if card.StoreCA != nil {
		files = append(files, File{Path: storeCAFile, Mode: 0o644, Owner: "root", Group: "root", Content: card.StoreCA})
	}
	return files, nil
}

// LeavesOut reports whether the card names files of the masters that a restore needs and no backup has.
func (c Card) LeavesOut() bool {
	ownersFiles := c.Owner != nil && c.Owner.Token() == "" && len(c.Owner.Keep) > 0
	return c.NoKit || len(c.CAKeys) > 0 || ownersFiles
}

func (c Card) thingsToKeep(hasCA bool, omitted []string) (all []string) {
	cfg := c.Config
	if !cfg.Encryption.None {
		all = append(all, "the age identity")
	}
	switch store.AbilitiesOfURL(cfg.Store).Settings {
	case store.S3Block:
		all = append(all, "S3 keys with the roles backup and restore; stewardd's need only backup")
	case store.AzureBlock:
		all = append(all, AzureSecret(cfg.Azure))
	default:
		all = append(all, "the directory "+store.Directory(cfg.Store)+", which must outlive this machine")
	}
	if cfg.S3.CAFile != "" && !hasCA {
		all = append(all, cfg.S3.CAFile+", to be copied to "+storeCAFile)
	}
	if c.NoKit {
		all = append(all, "each master's certificates, keys and configuration: NO NODE KIT has them")
	}
	if c.Owner != nil && c.Owner.Token() == "" {
		all = append(all, c.Owner.Keep...)
	}
	for _, file := range c.CAKeys {
		all = append(all, file+": NOT IN THE BACKUPS; copy it back first")
	}
	if cfg.Trust.RosterKey != "" {
		all = append(all, "the join code (without it, setup issues a new code and card)")
	}
	if len(omitted) > 0 {
		all = append(all, cfg.Path()+", for its other settings: "+strings.Join(omitted, ", "))
	}
	return all
}

// storeCA returns only the certificates of s3.ca_file: a server's file can also have its key.
func (c Card) storeCA() (string, error) {
	if c.Config.S3.CAFile == "" {
		return "", nil
	}
	text, err := rootdir.ReadNamed(c.Config.S3.CAFile, rootdir.MaxPEM)
	certs := kit.Certificates(text)
	if err != nil || len(certs) > maxCardCerts {
		return "", err
	}
	var out []byte
	for _, cert := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return string(out), nil
}

// Prefixes of the configuration's fields.
var (
	// copiedFields hold one value each. Retention is among them, or a new master would prune by the defaults.
	copiedFields = []string{
		"s3.endpoint", "s3.region", "s3.path_style", "s3.object_lock.", "s3.sse", "s3.kms_key",
		"azure.account", "azure.endpoint", "azure.identity", "azure.client_id",
		"encryption.none", "trust.roster_key",
		"clusters.name", "clusters.secondary", "clusters.kit.ca_keys", "clusters.retention.", "clusters.prune.",
		"clusters.snapshot.schedule", "clusters.snapshot.timezone", "clusters.heal.",
	}
	// coveredFields are on the card in another form, or setup finds or asks for them again.
	coveredFields = []string{
		"store", "s3.", "azure.", "encryption.", "trust.", "clusters.kit.", "clusters.endpoints", "clusters.tls.",
	}
)

// settings returns the part of the configuration that needs no other file of this machine, and the names of
// the other blocks that are set. It is built from values, because a comment can hold a secret.
func (c Card) settings() (text string, omitted []string, err error) {
	cfg, e := c.Config, &editor{root: &yaml.Node{Kind: yaml.MappingNode}}
	all, err := cfg.Recipients()
	if err != nil {
		return "", nil, err
	}
	var recipients []string
	for _, r := range all {
		recipients = append(recipients, fmt.Sprint(r))
	}
	e.setValue(cfg.Store, "store")
	if cfg.S3.CAFile != "" {
		e.setValue(storeCAFile, "s3", "ca_file")
	}
	e.setValue(recipients, "encryption", "recipients")
	e.setValue(cfg.Trust.Hosts, "trust", "hosts")
	e.setValue(cfg.Trust.Verifiers, "trust", "verifiers")
	e.setValue(cfg.Trust.Operators, "trust", "operators")
	own := slices.IndexFunc(cfg.Clusters, func(cl config.Cluster) bool { return cl.Name == c.Cluster.Name })
	if cfg.HasSecondaries() { // one card is for all etcds of the masters, whichever was selected
		own = 0
	}
	omitted = c.copyFields(e, own)
	for i := 1; cfg.HasSecondaries() && i < len(cfg.Clusters); i++ {
		e.openCluster(cfg.Clusters[i].Name)
		omitted = append(omitted, c.copyFields(e, i)...)
	}
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	err = errors.Join(e.err, enc.Encode(e.root), enc.Close())
	slices.Sort(omitted)
	return out.String(), slices.Compact(omitted), err
}

// copyFields copies the general fields and those of one cluster. It returns the blocks that the card lacks.
func (c Card) copyFields(e *editor, cluster int) (omitted []string) {
	cfg := c.Config
	e.setValue(cfg.Clusters[cluster].Kit.Paths, "clusters", "kit", "paths")
	for _, s := range cfg.Effective() {
		field := strings.Replace(s.Field, fmt.Sprintf("clusters[%d]", cluster), "clusters", 1)
		matches := func(prefix string) bool { return strings.HasPrefix(field, prefix) }
		switch {
		case !strings.HasPrefix(s.From, cfg.Path()+":") || s.Value == "":
		case cfg.HasSecondaries() && matches("clusters["): // it has its own turn
		case slices.ContainsFunc(copiedFields, matches):
			*e.findField(true, strings.Split(field, ".")) = yaml.Node{Kind: yaml.ScalarNode, Value: s.Value}
		case !slices.ContainsFunc(coveredFields, matches):
			block, _, _ := strings.Cut(strings.TrimPrefix(field, "clusters."), ".")
			omitted = append(omitted, block)
		}
	}
	return omitted
}
