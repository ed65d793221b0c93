package rollout

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/pki/clients"
)

// A Statement is a fact about clients that only a person knows: TLS hides their files from an observer.
type Statement string

// The statements.
const (
	StatementTrusting   Statement = "trust"
	StatementCertified  Statement = "certificates"
	StatementRolledBack Statement = "rollback"
)

// Question returns what a person is asked; "" for an unknown statement.
func (s Statement) Question() string {
	return map[Statement]string{
		StatementTrusting:   "Do all of them trust both CAs, and have they restarted since?",
		StatementCertified:  "Do all of them use certificates from the new CA?",
		StatementRolledBack: "Do all of them use certificates from the old CA again?",
	}[s]
}

// maxListed bounds the clients that one machine reports, in bytes.
const maxListed = 16 << 10

func awaitObserved(ctx context.Context, j *job) error {
	return wait.Sleep(ctx, max(0, j.basis.Observe-time.Since(j.observed)))
}

// connected returns the member's clients with one of the protocols, including those that left a while ago.
// The member's own gateway and steward's commands do not count.
func connected(ctx context.Context, j *job, ago time.Duration, protocols ...clients.Protocol,
) ([]clients.Client, error) {
	all, err := j.observer.Clients(time.Now().Add(-ago))
	if err != nil {
		return nil, err
	}
	etcd, err := j.here.control.Running(ctx, j.here.etcd)
	return slices.DeleteFunc(all, func(c clients.Client) bool {
		return !slices.Contains(protocols, c.Protocol) || slices.Contains(j.site.Ignored, c.Addr.Addr()) ||
			c.PID != 0 && (c.PID == etcd || c.PID == os.Getpid()) || !c.Open && c.Protocol == clients.Unknown
	}), err
}

// foreignClients describes the clients whose files the plan does not replace. A member reports those of
// machines outside the plan, and each machine of the plan its own processes, whichever member they use.
func foreignClients(ctx context.Context, j *job) ([]string, error) {
	var found []clients.Client
	if j.here.etcd != nil {
		all, err := j.requestedByAll()
		if err == nil {
			err = awaitObserved(ctx, j)
		}
		if err == nil {
			found, err = connected(ctx, j, time.Since(j.observed), clients.TLS, clients.Unknown)
		}
		if err != nil {
			return nil, err
		}
		found = slices.DeleteFunc(found, func(c clients.Client) bool {
			ofMaster := c.Addr.Addr().IsLoopback() || slices.Contains(all.Addresses, c.Addr.Addr())
			return ofMaster && (c.Open || c.PID == 0 || isManaged(c))
		})
	}
	urls := j.basis.Endpoints(false)
	if j.here.etcd != nil {
		urls = append(urls, j.here.etcd.ClientURLs()...)
	}
	local, err := clients.Outbound(j.here.Machine, urls)
	if err != nil {
		return nil, err
	}
	local = slices.DeleteFunc(local, func(c clients.Client) bool {
		return isManaged(c) || slices.Contains(j.site.Ignored, c.Addr.Addr())
	})
	return append(clients.Describe(append(found, local...)), j.unmanagedCertificate()...), nil
}

// isManaged reports whether a process of this machine reads the files that the plan replaces.
func isManaged(c clients.Client) bool {
	return c.PID == os.Getpid() || slices.Contains([]string{"etcd", "kube-apiserver", "steward", "stewardd"},
		c.Process)
}

// unmanagedCertificate describes the certificate of this very command, unless the plan replaces it.
func (j *job) unmanagedCertificate() []string {
	own := j.configuredCertificate()
	if own == nil || slices.ContainsFunc(j.record.Layout.Pairs, func(p certfile.Pair) bool {
		cert, err := j.loadPair(p)
		return err == nil && cert.Leaf.Equal(own.Leaf)
	}) {
		return nil
	}
	return []string{fmt.Sprintf("this command, with the certificate %s", own.Leaf.Subject)}
}

func inventory(ctx context.Context, j *job) error {
	lines, err := foreignClients(ctx, j)
	if j.here.etcd != nil {
		if _, err := clients.Rejected(ctx, j.here.Machine, j.here.etcd, time.Now()); err != nil {
			lines = slices.Insert(lines, 0,
				"any client that is rejected, which would go unnoticed: "+err.Error())
		}
	}
	size := 0
	for i, line := range lines {
		if size += len(line) + 16; size > maxListed {
			lines = append(lines[:i], fmt.Sprintf("and %d more", len(lines)-i))
			break
		}
	}
	j.Output = lines
	return err
}

// inventoried returns the results of the inventories that the step waits for.
func inventoried(j *job) (all []string, err error) {
	for _, name := range j.Step.After {
		var lines []string
		if _, err := j.Result(name, &lines); err != nil {
			return nil, err
		}
		s, _ := j.plan.Step(name)
		for _, line := range lines {
			all = append(all, s.Party+": "+line)
		}
	}
	return all, nil
}

func confirm(s Statement) step {
	return func(ctx context.Context, j *job) error {
		listed, err := inventoried(j)
		if err != nil {
			return err
		}
		j.Output = len(listed)
		return confirmClients(ctx, j, s, listed)
	}
}

// confirmRollback precedes the removal of the new CA, whose certificates clients may have by now.
func confirmRollback(ctx context.Context, j *job) error {
	var count int
	if _, err := j.Result(j.Step.Name, &count); err != nil || count == 0 {
		return err
	}
	listed, err := inventoried(j)
	if err != nil {
		return err
	}
	return confirmClients(ctx, j, StatementRolledBack, listed)
}

func confirmClients(ctx context.Context, j *job, s Statement, listed []string) error {
	if len(listed) == 0 {
		return nil
	}
	j.Say("these clients have their own files (docs/operate/tls.md, \"Other clients\"):")
	for _, line := range listed {
		j.Say("  %s", line)
	}
	if yes, err := j.site.Confirm(ctx, s); yes || err != nil {
		return err
	}
	resume := Command(j.plan.Kind)
	if j.Undoing {
		resume = hint.F("{steward plan rollback %s}", j.plan.ID)
	}
	return fail.Refused(errors.New("not confirmed: "+s.Question()),
		hint.F("once they do: {%s --confirm %s}", resume, s))
}
