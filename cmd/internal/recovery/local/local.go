package local

import (
	"cmp"
	"os"

	"filippo.io/age"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/restore/planner"
)

// A Machine is the one on which this process runs. It does one thing at a time.
type Machine struct {
	// Base has the flags that steps inherit, and the streams that they use.
	Base *session.Session
	// Known are further client URLs of the members.
	Known []string
	// Unattended is set if no person decides. A difference that only the store reports then does not count.
	Unattended bool
	// Changed is set once a step was taken.
	Changed bool
}

// Secrets are those that one request needs. They stay in memory.
type Secrets struct {
	// Keys replace the machine's own S3 keys for the request.
	Keys       config.S3Keys  `json:"keys,omitzero"`
	Identities []age.Identity `json:"-"`
	PlanCode   string         `json:"plan_code,omitempty"`
	// Recipients are the public keys of the person's identities, for a backup without a store.
	Recipients []string `json:"recipients,omitempty"`
	// Login is etcd's user and password, as USER:PASSWORD.
	Login string `json:"login,omitempty"`
	Loan  Loan   `json:"loan,omitzero"`
	// DaemonKeys and JoinCode are for stewardd, which keeps the keys.
	DaemonKeys config.S3Keys `json:"daemon_keys,omitzero"`
	JoinCode   string        `json:"join_code,omitempty"`
	// Card is the person's recovery card. It has no secret, but each request needs it.
	Card string `json:"card,omitempty"`
	// AzureSecret is that of [config.Options].
	AzureSecret string `json:"azure_secret,omitempty"`
}

// A Step is an order, with what the person has added to it.
type Step struct {
	recovery.Order
	// Task is the part of [recovery.Finish] or [recovery.ApplyCard] that is meant.
	Task   Task           `json:"task,omitempty"`
	Manner session.Manner `json:"manner,omitzero"`
	// Wide shows a restore's plan in full.
	Wide bool `json:"wide,omitempty"`
	// Agreed says that the person has agreed to it.
	Agreed bool `json:"agreed,omitempty"`
	// Point describes the restore that the person has asked for, as they have typed it.
	Point  string `json:"point,omitempty"`
	Rewind Rewind `json:"rewind,omitzero"`
	// Again are the flags that another `steward recover` needs where the person has typed this one.
	Again []string `json:"again,omitempty"`
	// IsRepaired tells [CheckControlPlane] that etcd has only just come back.
	IsRepaired bool `json:"repaired,omitempty"`
	// Kit is for each step that can restore a node kit.
	Kit  planner.KitOptions `json:"kit,omitzero"`
	Card string             `json:"card,omitempty"`
	// HasMoved is that of [recovery.Unfinished], for [Verify].
	HasMoved bool `json:"has_moved,omitempty"`
	// KitOf is the host whose node kit [LendKit] opens.
	KitOf string `json:"kit_of,omitempty"`
	// Leave is a task that follows from the step. The master keeps the task until [HandOver].
	Leave string `json:"leave,omitempty"`
	// Replaces, or else Member, tells [Enroll] whose signing key is lost, unless a node kit names that host.
	// [Revoke] needs it too, and whether a present master has the same name.
	Replaces    string `json:"replaces,omitempty"`
	IsNameInUse bool   `json:"name_in_use,omitempty"`
}

// A Task is a part of a step.
type Task string

// The tasks.
const (
	DryRun     Task = "dry-run" // ask the operation of the order whether it would refuse
	PrintCard  Task = "print-card"
	PrintCode  Task = "print-code"
	LendKit    Task = "lend-kit"
	CheckKit   Task = "check-kit"
	FindPoint  Task = "find-point"
	ProbeLock  Task = "probe-lock"
	NoteFormer Task = "note-former" // keep Members as the voters that are expected back
	Clear      Task = "clear"       // set the data of a package's etcd aside
	Restart    Task = "restart"
	FetchURLs  Task = "fetch-urls"
	Enroll     Task = "enroll"
	NewCode    Task = "new-code"
	Revoke     Task = "revoke"
	Verify     Task = "verify"
	HandOver   Task = "hand-over" // return what is left for the person
	ForgetMark Task = "forget"

	CheckControlPlane Task = "check-control-plane"
)

// An Outcome is what a step has to tell.
type Outcome struct {
	JoinCode string `json:"join_code,omitempty"`
	Card     string `json:"recovery_card,omitempty"`
	PlanCode string `json:"code,omitempty"`
	// Left are the lines of a checklist.
	Left string `json:"left,omitempty"`
	Loan Loan   `json:"loan,omitzero"`
	// Point describes the result of [FindPoint].
	Point string `json:"point,omitempty"`
	// NoKit reports that [CheckKit] has found none that fits.
	NoKit bool `json:"no_kit,omitempty"`
	// NoLock is the result of [ProbeLock].
	NoLock bool `json:"no_lock,omitempty"`
	// Unprotected are further lines. They name their master, so in Left they would keep equal lists apart.
	Unprotected string `json:"unprotected,omitempty"`
	// Checked says how far Kubernetes was checked, if not in full.
	Checked string `json:"checked,omitempty"`
	// Programs are the result of [CheckControlPlane].
	Programs []diagnosis.ProgramResult `json:"programs,omitempty"`
	// IsNewHost reports a new signing key. Replaces is the lost host whose key is still trusted, if known.
	IsNewHost bool   `json:"new_host,omitempty"`
	Replaces  string `json:"replaces,omitempty"`
	// Hostname is the machine's name on the roster, for [HandOver]. ssh may know a successor by the old one.
	Hostname string `json:"hostname,omitempty"`
	// Warnings were shown on that master.
	Warnings []string `json:"warnings,omitempty"`
}

// Session reads the configuration afresh, since the last step may have changed it.
func (m *Machine) Session() (*session.Session, error) {
	s, err := m.Base.Afresh()
	if err != nil {
		return nil, err
	}
	return s, session.InferEtcd(s)
}

// using returns the machine with the keys and the login of one request. A card stands in for a configuration
// that is missing, and Azure's secret for its file. These two stay, for the run's entry in the audit log.
func (m *Machine) using(s Secrets) *Machine {
	m.Base.Sources.AzureSecret = cmp.Or(s.AzureSecret, m.Base.Sources.AzureSecret)
	if s.Card != "" {
		m.Base.Sources.Card = []byte(s.Card)
	}
	lent := *m
	lent.Base = m.Base.With(nil)
	lent.Base.Sources.Keys, lent.Base.Sources.Login = s.Keys, s.Login
	return &lent
}

// A job is a step that is being taken.
type job struct {
	*Machine
	Step
	secrets Secrets
	opened  func(restores.OpenPlan)
	left    string // what a renewal has left for the person
}

// ExportedKeys returns the S3 keys in the environment.
func ExportedKeys() config.S3Keys {
	return config.S3Keys{
		ID: os.Getenv("AWS_ACCESS_KEY_ID"), Secret: os.Getenv("AWS_SECRET_ACCESS_KEY"),
		Token: os.Getenv("AWS_SESSION_TOKEN"),
	}
}
