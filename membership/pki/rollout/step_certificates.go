package rollout

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// requested is the result of a machine's first step.
type requested struct {
	Requests   [][]byte     `json:"requests"` // DER
	Issuers    certificates `json:"issuers,omitempty"`
	SelfSigned certificates `json:"self_signed,omitempty"`
	Addresses  []netip.Addr `json:"addresses"`
}

// maxAddresses bounds those that a machine reports. With IPVS, it has one for each service.
const maxAddresses = 64

// request checks the machine, and stages a new key for each of its pairs.
func request(ctx context.Context, j *job) (err error) {
	if j.record == nil {
		r, err := j.here.inspect()
		if err != nil {
			return err
		}
		if err := checkAccess(ctx, j, r); err != nil {
			return err
		}
		j.record = r
		j.record.Rejected = rejectedBefore(ctx, j)
		j.startBackground()
		warnOfAbruptStops(ctx, j)
	}
	var peers []string
	for _, m := range j.basis.Members {
		peers = append(peers, m.PeerURLs...)
	}
	hosts := append(certfile.Hosts(j.here.Machine, j.here.etcd, peers), j.basis.Hosts...)
	r := j.record
	r.Requests = nil
	for _, pair := range r.Renewed.Pairs {
		csr, err := certfile.Request(j.here.Machine, j.here.etcd, pair, hosts, j.plan.ID)
		if err != nil {
			return err
		}
		r.Requests = append(r.Requests, csr.Raw)
	}
	j.Output = requested{r.Requests, r.Issuers, r.SelfSigned, ownAddresses()}
	return nil
}

func ownAddresses() (all []netip.Addr) {
	addresses, _ := net.InterfaceAddrs() // without them, this machine's clients count as foreign
	for _, a := range addresses[:min(len(addresses), maxAddresses)] {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			all = append(all, prefix.Addr())
		}
	}
	return all
}

// requestedByAll returns the merged results of every machine's first step, without the requests.
func (j *job) requestedByAll() (all requested, err error) {
	for _, party := range j.basis.Machines() {
		var r requested
		if _, err := j.Result(StepName(ActionRequest, party), &r); err != nil {
			return all, err
		}
		if member, _ := j.basis.MemberOf(party); len(r.SelfSigned) > 0 && !isFromAutoTLS(r.SelfSigned,
			member) {
			return all, fail.Refused(fmt.Errorf("%s wants a certificate trusted that is not from auto-TLS",
				party),
				hint.F("inspect that machine, and undo the plan: {steward plan rollback %s}", j.plan.ID))
		}
		all.Issuers, all.SelfSigned = all.Issuers.with(r.Issuers...), all.SelfSigned.with(r.SelfSigned...)
		all.Addresses = append(all.Addresses, r.Addresses...)
	}
	return all, nil
}

// isFromAutoTLS reports whether a member can have had these certificates, which must not vouch for others.
func isFromAutoTLS(c certificates, m Member) bool {
	return len(c) == 1 && c[0].KeyUsage != 0 && c[0].KeyUsage&x509.KeyUsageCertSign == 0 &&
		strings.Contains(fmt.Sprint(m.PeerURLs), "https:")
}

// maxRequests allows a machine one certificate per role, and a second API server.
const maxRequests = 8

// sign answers all requests. The answers are larger than the result of a step, so they are shared beside it.
func sign(ctx context.Context, j *job) error {
	var requests []SigningRequest
	for _, party := range j.basis.Machines() {
		var r requested
		if _, err := j.Result(StepName(ActionRequest, party), &r); err != nil {
			return err
		}
		if len(r.Requests) > maxRequests {
			return fmt.Errorf("%s requests %d certificates (limit %d)", party, len(r.Requests), maxRequests)
		}
		for i, der := range r.Requests {
			csr, err := x509.ParseCertificateRequest(der)
			if err != nil {
				return fmt.Errorf("request %d of %s: %w", i+1, party, err)
			}
			requests = append(requests, SigningRequest{fmt.Sprintf("%s-%d", party, i+1), csr})
		}
	}
	chains, err := j.site.Sign(ctx, j.basis, requests)
	if err != nil {
		return err
	}
	answers := make([]certificates, len(requests))
	for i, r := range requests {
		if err := j.checkAnswer(r.CertificateRequest, chains[i]); err != nil {
			return fmt.Errorf("certificate for %s: %w", r.Name, err)
		}
		answers[i] = chains[i]
		leaf := chains[i][0]
		j.Say("  %s: %s until %s %s", r.Name, leaf.Subject, leaf.NotAfter.Format(time.DateOnly),
			strings.Join(pki.HostsOf(leaf), " "))
	}
	text, err := json.Marshal(answers)
	if err != nil {
		return err
	}
	return j.runner.Share(ctx, j.plan, text)
}

func (j *job) checkAnswer(csr *x509.CertificateRequest, chain certificates) error {
	return pki.CheckAnswer(csr, chain, certificates{j.basis.Authority.Anchor()}, time.Now())
}

// installPairs swaps in this machine's certificates, after checking all of them.
func installPairs(ctx context.Context, j *job) error {
	text, err := j.runner.Shared(ctx, j.plan)
	if err != nil {
		return err
	}
	var answers, own []certificates
	if err := json.Unmarshal(text, &answers); err != nil {
		return fmt.Errorf("read the signed certificates from the store: %w", err)
	}
	pairs := j.record.Renewed.Pairs
	for n, der := range j.record.Requests {
		csr, err := x509.ParseCertificateRequest(der)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(answers,
			func(c certificates) bool { return len(c) > 0 && pki.HasKey(c[0], csr.PublicKey) })
		if i < 0 {
			return fmt.Errorf("the request for %s was not signed", pairs[n].Cert)
		}
		if err := j.checkAnswer(csr, answers[i]); err != nil {
			return fmt.Errorf("certificate for %s: %w", pairs[n].Cert, err)
		}
		own = append(own, answers[i])
	}
	for i, chain := range own {
		if err := certfile.Install(ctx, j.here.Machine, pairs[i], chain, j.plan.ID); err != nil {
			return err
		}
	}
	return nil
}

// install swaps the certificates of running processes, and swaps them back unless they work.
func install(ctx context.Context, j *job) error {
	if err := installPairs(ctx, j); err != nil {
		return err
	}
	if j.here.etcd != nil {
		// Only this member has to answer: the others have the same CAs, and get their turn.
		err := j.Await(ctx, "checking the new certificates", j.pace.Start,
			func() error { return errors.Join(checkServed(ctx, j), probeMember(ctx, j, j.here.member)) })
		if err != nil && ctx.Err() == nil {
			j.Say("restoring the previous certificates")
			err = errors.Join(err, uninstall(ctx, j))
		}
		if err != nil {
			return err
		}
	}
	return j.here.control.RestartDaemon(ctx)
}

func uninstall(ctx context.Context, j *job) error {
	for _, pair := range slices.Backward(j.record.Renewed.Pairs) {
		if err := certfile.Revert(j.here.Machine, pair, j.plan.ID); err != nil {
			return err
		}
	}
	return j.here.control.RestartDaemon(ctx)
}

// writeBundles sets each of the plan's CA files to a function of its content before the plan.
func writeBundles(j *job, content func(was certificates) certificates) error {
	for _, file := range j.record.Rewritten {
		if err := certfile.WriteBundle(j.here.Machine, file, content(j.record.Bundles[file]),
			j.tag()); err != nil {
			return err
		}
	}
	return nil
}

func revertBundles(j *job) error {
	for _, file := range j.record.Rewritten {
		if err := certfile.RevertBundle(j.here.Machine, file, j.tag()); err != nil {
			return err
		}
	}
	return nil
}
