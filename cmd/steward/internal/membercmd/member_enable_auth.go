package membercmd

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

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
