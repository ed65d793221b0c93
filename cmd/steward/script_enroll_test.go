package main

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/integration/forge"
)

// enroll HOST: puts this machine's key on the roster of store/main as setup does. The first call writes the
// join code to code.txt, and its public key to card.yaml.
func cmdEnroll(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: enroll HOST")
	}
	ctx := context.Background()
	r := forge.Must(openRepo(ctx, ts.MkAbs("store/main"), ts.Getenv("STATE_DIRECTORY")))
	own := trust.Pin{Host: args[0], Key: forge.Must(r.Trust().Signer()).Key()}
	if code, err := setup.ParseJoinCode(strings.TrimSpace(ts.ReadFile("code.txt"))); err == nil {
		ts.Check(coord.JoinRoster(ctx, r.Documents(), code.Signer(), own))
		return
	}
	code := setup.NewJoinCode()
	ts.Check(errors.Join(
		coord.CreateRoster(ctx, r.Documents(), code.Signer(), &coord.Roster{Hosts: []trust.Pin{own}}),
		os.WriteFile(ts.MkAbs("code.txt"), []byte(code.Reveal()+"\n"), 0o600),
		os.WriteFile(ts.MkAbs("other-code.txt"), []byte(setup.NewJoinCode().Reveal()), 0o600),
		os.WriteFile(ts.MkAbs("card.yaml"), []byte("trust: {roster_key: "+code.Signer().Key().String()+"}\n"), 0o600),
	))
}
