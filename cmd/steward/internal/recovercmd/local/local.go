package local

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sync"
	"time"

	"filippo.io/age"

	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/platform"
)

// A Runner executes a command line of steward, without the program's name.
type Runner func(ctx context.Context, env command.Env, args []string) error

// A Machine is the one on which this process runs. It does one thing at a time.
type Machine struct {
	// Call has the flags that steps inherit, and the streams that they use.
	Call *command.Call
	Run  Runner
	// Relayed is that of [command.Parent].
	Relayed bool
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
	Keys         setup.Keys     `json:"keys,omitzero"`
	SessionToken string         `json:"session_token,omitempty"`
	Identities   []age.Identity `json:"-"`
	PlanCode     string         `json:"plan_code,omitempty"`
	// Recipients are the public keys of the person's identities, for a backup without a store.
	Recipients []string `json:"recipients,omitempty"`
	// Login is etcd's user and password, as USER:PASSWORD.
	Login string `json:"login,omitempty"`
	Loan  Loan   `json:"loan,omitzero"`
	// DaemonKeys and JoinCode are for stewardd, which keeps the keys.
	DaemonKeys setup.Keys `json:"daemon_keys,omitzero"`
	JoinCode   string     `json:"join_code,omitempty"`
	// Card is the person's recovery card. It has no secret, but each request needs it.
	Card string `json:"card,omitempty"`
	// AzureSecret is that of [config.Options].
	AzureSecret string `json:"azure_secret,omitempty"`
}

// A Step is an order, with what the person has added to it.
type Step struct {
	recovery.Order
	// Task is the part of [recovery.Finish] or [recovery.ApplyCard] that is meant.
	Task   Task `json:"task,omitempty"`
	Manner `json:"manner,omitzero"`
	// Agreed says that the person has agreed to it.
	Agreed bool `json:"agreed,omitempty"`
	// Point describes the restore that the person has asked for, and PointFlags ask for it.
	Point      string   `json:"point,omitempty"`
	PointFlags []string `json:"point_flags,omitempty"`
	// File is the path among those flags.
	File string `json:"file,omitempty"`
	// IsRepaired tells [CheckControlPlane] that etcd has only just come back.
	IsRepaired bool `json:"repaired,omitempty"`
	// At is the restore point that [FindPoint] looks for.
	At Point `json:"at,omitzero"`
	// KitFlags are for each command that can restore a node kit.
	KitFlags []string `json:"kit_flags,omitempty"`
	Card     string   `json:"card,omitempty"`
	// HasMoved is that of [recovery.Unfinished], for [Verify].
	HasMoved bool `json:"has_moved,omitempty"`
	// KitOf is the host whose node kit [LendKit] opens.
	KitOf string `json:"kit_of,omitempty"`
	// Leave is a task that follows from the step. The master keeps the task until [HandOver].
	Leave string `json:"leave,omitempty"`
	// Replaces tells [Enroll] which host's signing key is lost, unless a node kit names that host.
	// [Revoke] needs it too, and whether a present master has the same name.
	Replaces    string `json:"replaces,omitempty"`
	IsNameInUse bool   `json:"name_in_use,omitempty"`
}

// A Manner is how all steps of a run are taken.
type Manner struct {
	// Wide shows a restore's plan in full. Brief leaves out progress that is routine.
	Wide  bool `json:"wide,omitempty"`
	Brief bool `json:"brief,omitempty"`
	// Together says that the run resumes the other masters' parts of a plan too.
	Together bool `json:"together,omitempty"`
}

// A Task is a part of a step.
type Task string

// The tasks.
const (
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
	// JoinCode and Card are named as in the answer of `steward setup`.
	JoinCode string `json:"join_code,omitempty"`
	Card     string `json:"recovery_card,omitempty"`
	// PlanCode is named as in the answer of `steward plan code`.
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
	// Warnings were shown by the commands of the step.
	Warnings []string `json:"warnings,omitempty"`
}

// Session reads the configuration afresh, since the last step may have changed it.
func (m *Machine) Session() (*command.Session, error) {
	call := *m.Call
	cfg, err := call.ResolveConfig()
	if err != nil {
		return nil, err
	}
	s := &command.Session{Call: &call, Config: cfg}
	return s, command.InferEtcd(s)
}

// useCard lets a request's card stand in for a configuration that is missing, also in the commands of steps.
// Azure's secret likewise stands in for its file.
func (m *Machine) useCard(s Secrets) {
	m.Call.Sources.AzureSecret = cmp.Or(s.AzureSecret, m.Call.Sources.AzureSecret)
	if s.Card != "" {
		m.Call.Sources.Card = []byte(s.Card)
	}
}

// A job is a step that is being taken.
type job struct {
	*Machine
	Step
	secrets Secrets
	opened  func(command.OpenPlan)
	pipes   []*os.File
	left    string // what a renewal has left for the person
	// warnings are those of [Outcome].
	warnings []string
}

// steward runs a command. Its answer is a part of the progress, unless it only lists a plan's steps again.
func (j *job) steward(ctx context.Context, words []string, secret ...string) error {
	j.Call.Note("running: %s", hint.F("{steward %s}", words).Elsewhere())
	answer := j.Call.Stderr
	if j.Action.Weight() >= recovery.Rejoin.Weight() || j.Action == recovery.Readdress {
		answer = io.Discard
	}
	return j.execute(ctx, answer, append(secret, j.Call.Inherit(words)...))
}

func (j *job) execute(ctx context.Context, stdout io.Writer, args []string) error {
	defer platform.SetHeapLimit(math.MaxInt64) // a command that streams has set a limit for itself
	env := j.Call.Env
	env.Stdout = stdout
	if j.Call.JSON() {
		env.Stdin = nil // nobody is asked
	}
	identities, err := j.secrets.decrypting()
	if err != nil {
		return err
	}
	marks := marksOf(j.Call)
	env.Parent = &command.Parent{
		Agreed: j.Agreed, Relayed: j.Relayed, Identities: identities, Links: j.secrets.Loan.Links,
		Leave: marks.leave, Brief: j.Brief, ResumesOthers: j.Together,
		Recipients: j.secrets.Recipients,
		KeepKeys:   func(keys []byte) error { return marks.write(keysMark, string(keys)) },
		Warned:     func(shown []string) { j.warnings = append(j.warnings, shown...) },
		Opened: func(p command.OpenPlan) error {
			j.opened(p)
			return marks.notePlan(p.ID, j.Step)
		},
	}
	if j.Action == recovery.Renew { // no later step would read the mark
		env.Parent.Leave = func(tasks string) error { j.left = tasks; return nil }
	}
	return j.Run(ctx, env, args)
}

// secretFlag passes a secret to a flag that takes a file, through a pipe. It returns nothing for "".
func (j *job) secretFlag(flag, secret string) ([]string, error) {
	if secret == "" {
		return nil, nil
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	j.pipes = append(j.pipes, r)
	go func() { // a card can be larger than a pipe's buffer
		_, _ = io.WriteString(w, secret) // the reader reports a short text
		_ = w.Close()
	}()
	return []string{fmt.Sprintf("%s=/proc/self/fd/%d", flag, r.Fd())}, nil
}

func (j *job) closePipes() {
	for _, r := range j.pipes {
		_ = r.Close()
	}
}

// The variables from which the AWS SDK takes keys. steward prefers them to those of stewardd.
const (
	keyVariable    = "AWS_ACCESS_KEY_ID"
	secretVariable = "AWS_SECRET_ACCESS_KEY" //nolint:gosec // a name
	tokenVariable  = "AWS_SESSION_TOKEN"     //nolint:gosec // a name
)

// ExportedKeys returns the S3 keys in the environment.
func ExportedKeys() Secrets {
	return Secrets{
		Keys:         setup.Keys{ID: os.Getenv(keyVariable), Secret: os.Getenv(secretVariable)},
		SessionToken: os.Getenv(tokenVariable),
	}
}

// withKeys calls f with other S3 keys in the environment; without any, if s has none.
func withKeys(s Secrets, f func() error) error {
	before := ExportedKeys()
	err := export(s)
	if err == nil {
		err = f()
	}
	return errors.Join(err, export(before))
}

func export(s Secrets) (err error) {
	values := map[string]string{
		keyVariable: s.Keys.ID, secretVariable: s.Keys.Secret, tokenVariable: s.SessionToken,
	}
	for name, value := range values {
		if value == "" {
			err = errors.Join(err, os.Unsetenv(name))
		} else {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}

// KeepKeys leaves S3 keys in the environment, for the audit entry that is written when the command has ended.
func KeepKeys(keys setup.Keys) error { return export(Secrets{Keys: keys}) }

// loginVariable is etcdctl's, which steward reads too.
const loginVariable = "ETCDCTL_USER"

// using calls f with the keys and the login of a request, if it has any.
func using(s Secrets, f func() error) (err error) {
	if s.Login != "" { // the variable was unset, or nobody would have been asked
		err = os.Setenv(loginVariable, s.Login)
		defer func() { err = errors.Join(err, os.Unsetenv(loginVariable)) }()
	}
	switch {
	case err != nil:
		return err
	case s.Keys.ID == "":
		return f()
	}
	return withKeys(s, f)
}

// isRoutine reports whether a step's output is of interest only if something goes wrong.
func (j *job) isRoutine() bool {
	isFinishing := slices.Contains([]Task{Restart, Verify, Enroll, NewCode}, j.Task)
	return j.Task == CheckKit || (j.Brief && isFinishing)
}

// holdOutput keeps the output of a task back. release shows it if the task has failed.
func (j *job) holdOutput() (release func(failure error)) {
	held := &heldOutput{to: j.Call.Stderr}
	machine, call := *j.Machine, *j.Call
	call.Stderr = held
	// A question must be seen.
	call.Stdin = &showingInput{from: call.Stdin, held: held}
	machine.Call = &call
	j.Machine = &machine
	slow := time.AfterFunc(plan.RoutineTime, held.show)
	return func(failure error) {
		slow.Stop()
		if failure != nil {
			held.show()
		}
	}
}

// heldOutput passes only warnings on, until it is shown.
type heldOutput struct {
	to io.Writer

	mu      sync.Mutex
	text    bytes.Buffer
	isShown bool
}

func (h *heldOutput) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isShown || bytes.HasPrefix(bytes.ToLower(p), []byte("warning:")) {
		return h.to.Write(p)
	}
	return h.text.Write(p)
}

func (h *heldOutput) show() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isShown = true
	_, _ = h.text.WriteTo(h.to) // the next write reports a broken connection
}

type showingInput struct {
	from io.Reader
	held *heldOutput
}

func (in *showingInput) Read(p []byte) (int, error) {
	in.held.show()
	return in.from.Read(p)
}
