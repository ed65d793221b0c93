package membercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// Command returns `steward member`. The unattended commands are built on `steward recover`.
func Command(unattended ...*command.Spec) *command.Spec {
	return &command.Spec{
		Name: "member", Summary: "list, add, join, replace and remove members of a cluster",
		Commands: append([]*command.Spec{
			memberListCommand(), addCommand(), joinCommand(), replaceCommand(), removeCommand(),
			promoteCommand(), updateCommand(), moveLeaderCommand(), upgradeCommand(), enableAuthCommand(),
		}, unattended...),
	}
}

// changeGroups are the shared flags of every command that plans a change of members.
const changeGroups = command.Changing | command.Spool | command.State | command.DryRun

func memberListCommand() *command.Spec {
	return &command.Spec{
		Name: "list", Aliases: []string{"ls"},
		Summary: "list the members and how many failures the cluster tolerates",
		Help: `Asks every known member, for at most --timeout (5s by default). It works without quorum, and
with one member left. LAG is the number of raft entries that the member has not applied yet.`,
		Details: `Disagreements between members are shown below the table: they are a sign of two histories,
which "steward health" examines.`,
		Examples: []string{"steward member list", "steward member list --endpoints https://10.0.0.1:2379 -o wide"},
		Uses:     command.Etcd,
		Run:      runMemberList,
	}
}

// listedMembers is the answer of `member list`.
type listedMembers struct {
	ClusterID string               `json:"cluster_id,omitempty"`
	Leader    string               `json:"leader,omitempty"` // ID in hex
	State     command.ClusterState `json:"state"`
	Members   []command.MemberRow  `json:"members"`
	// Disagreements are answers that differ from those of most members.
	Disagreements []string `json:"disagreements,omitempty"`
	// Silent are endpoints that do not answer and belong to no known member.
	Silent []string `json:"silent_endpoints,omitempty"`
}

func runMemberList(ctx context.Context, s *command.Call) error {
	access, err := s.ReadAccess()
	if err != nil {
		return err
	}
	whole := ctx
	ctx, cancel := s.SurveyContext(ctx)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{})
	if err == nil && v.SeesMinority() { // only these tell a dead member from one that cannot be seen
		again, cancel := s.SurveyContext(whole)
		defer cancel()
		v, err = probe.Look(again, access, probe.Options{Metrics: true, Listen: true, Peers: true})
	}
	if err != nil {
		return err
	}
	_, trouble := v.OneCluster()
	if len(v.Answering()) == 0 {
		return trouble
	}
	agreed := v.Agreed()
	l := listedMembers{
		ClusterID: fmt.Sprintf("%016x", agreed.ClusterID),
		State:     command.ClusterStateOf(v), Members: command.MemberRows(v),
	}
	if agreed.Leader != 0 {
		l.Leader = fmt.Sprintf("%016x", agreed.Leader)
	}
	for _, d := range agreed.Dissent {
		l.Disagreements = append(l.Disagreements, agreed.NameOf(d.Member)+": "+d.Text)
	}
	for _, a := range v.Answers {
		if a.Err != nil && a.Named == 0 && a.Given {
			l.Silent = append(l.Silent, fmt.Sprintf("%s: %v", a.Endpoint, a.Err))
		}
	}
	if err := s.Answer(l, func(p *term.Page) { l.printTable(p, time.Now()) }); err != nil || trouble == nil {
		return err
	}
	return session.Answered(trouble)
}

func (l listedMembers) printTable(p *term.Page, now time.Time) {
	t := term.NewTable("id", "name", "role", "reachable", "version", "+>db", ">lag", "certificate",
		"+peer urls", "+client urls")
	for _, m := range l.Members {
		t.Row(m.ID, m.Name, m.Role, m.Status(), m.Version, command.SizeOrNothing(m.DBSize), m.Number(m.Lag),
			m.Certificate(now), strings.Join(m.PeerURLs, ","), strings.Join(m.ClientURLs, ","))
		t.Note(m.Label(), m.Problem)
	}
	for _, d := range l.Disagreements {
		t.Note("DISAGREEMENT", d)
	}
	for _, endpoint := range l.Silent {
		t.Note("no member", endpoint)
	}
	p.Table(t)
	p.Line("")
	p.Line("%s.", l.State)
}

const rootUser = "root" // and its role, without which etcd refuses to turn authentication on

func enableAuthCommand() *command.Spec {
	return &command.Spec{
		Name: "enable-auth", Summary: "turn etcd's authentication on, unless it is on",
		Help:     "While it is off, the user root gets the given password. Unlike etcdctl's steps, this can be repeated.",
		Examples: []string{"steward member enable-auth --user root --password-file FILE"},
		Uses:     command.Etcd, Changes: session.ChangesSystem, Run: enableAuth,
	}
}

func enableAuth(ctx context.Context, s *command.Call) error {
	access, err := s.Access()
	if err != nil {
		return err
	}
	if access.Username != rootUser || access.Password == "" {
		return s.Usage("pass --user root --password-file FILE")
	}
	conn, err := probe.DialURL(ctx, access, access.Endpoints[0], 0)
	if err == nil {
		defer func() { _ = conn.Close() }() // the answers have arrived
		err = enableAuthAt(ctx, pb.NewAuthClient(conn), access.Password)
	}
	if errors.Is(err, rpctypes.ErrAuthFailed) { // a changed password must not keep a pod unready
		s.Warn("etcd refuses this password")
	} else if err != nil {
		return err
	}
	return s.Answer(true, func(p *term.Page) { p.Line("Authentication is on.") })
}

func enableAuthAt(ctx context.Context, auth pb.AuthClient, password string) error {
	_, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: rootUser, Password: password})
	if !errors.Is(err, rpctypes.ErrAuthNotEnabled) {
		return err
	}
	_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: rootUser, Password: password})
	if errors.Is(err, rpctypes.ErrUserAlreadyExist) {
		change := &pb.AuthUserChangePasswordRequest{Name: rootUser, Password: password}
		_, err = auth.UserChangePassword(ctx, change)
	}
	if err == nil {
		_, err = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: rootUser, Role: rootUser})
	}
	if err == nil {
		_, err = auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
	}
	return err
}
