package probe

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// A SecondPassword is the configured password of a user for whom a variable has another one. As a dial
// option, it repeats a refused login, also that of etcd's own client.
type SecondPassword struct {
	grpc.DialOption
	// Variable and File name the sources of the first password and of the second.
	Variable, File string
	// Read returns the second password. A file that is not needed may be missing.
	Read func() (string, error)
	// Warn is called once, when etcd has accepted the second password. It may be nil.
	Warn func(warning string)

	accepted atomic.Bool
	warned   sync.Once
}

// NewSecondPassword returns the option for all connections to one cluster.
func NewSecondPassword(variable, file string, read func() (string, error)) *SecondPassword {
	p := &SecondPassword{Variable: variable, File: file, Read: read}
	p.DialOption = grpc.WithChainUnaryInterceptor(p.intercept)
	return p
}

// SecondPasswordIn returns nil if the options have none.
func SecondPasswordIn(options []grpc.DialOption) *SecondPassword {
	for _, o := range options {
		if p, ok := o.(*SecondPassword); ok {
			return p
		}
	}
	return nil
}

// IsAccepted reports whether the last login needed the second password. p may be nil.
func (p *SecondPassword) IsAccepted() bool { return p != nil && p.accepted.Load() }

// intercept begins with the password that etcd accepted last. A restore can bring back the other one.
func (p *SecondPassword) intercept(ctx context.Context, method string, request, reply any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) (err error) {
	login, isLogin := request.(*pb.AuthenticateRequest)
	if !isLogin {
		return invoke(ctx, method, request, reply, conn, opts...)
	}
	last := p.accepted.Load()
	for _, isSecond := range []bool{last, !last} {
		try := &pb.AuthenticateRequest{Name: login.GetName(), Password: login.GetPassword()}
		if isSecond {
			var unreadable error
			if try.Password, unreadable = p.Read(); unreadable != nil {
				continue
			}
		}
		if err = invoke(ctx, method, try, reply, conn, opts...); err == nil {
			p.noteAccepted(isSecond, login.GetName())
		}
		if !errors.Is(TranslateError(err), rpctypes.ErrAuthFailed) {
			break
		}
	}
	return err
}

func (p *SecondPassword) noteAccepted(isSecond bool, user string) {
	if p.accepted.Store(isSecond); isSecond && p.Warn != nil {
		p.warned.Do(func() {
			p.Warn(fmt.Sprintf("etcd refuses the password in %s for user %s; the one in %s is used",
				p.Variable, user, p.File))
		})
	}
}

// refusal names the sources of both passwords.
func (p *SecondPassword) refusal() string {
	if _, err := p.Read(); err != nil {
		return fmt.Sprintf("etcd refuses the one in %s, and %s cannot be used: %v", p.Variable, p.File, err)
	}
	return fmt.Sprintf("etcd refuses the one in %s and the one in %s", p.Variable, p.File)
}
