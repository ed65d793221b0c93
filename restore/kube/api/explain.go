package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Explain adds a hint to the error of a request. Errors that have one, and nil, stay unchanged.
func (c *Client) Explain(err error) error {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, unreachable := errors.AsType[*net.OpError](err)
	switch {
	case err == nil, fail.HintOf(err) != "", errors.Is(err, context.Canceled):
		return err
	case apierrors.IsUnauthorized(err):
		return fail.Hint(fmt.Errorf("the credentials of %s are expired or invalid: %w",
			cmp.Or(c.Kubeconfig(), "this pod"), err), renewHint)
	case apierrors.IsForbidden(err):
		return fail.Hint(err, "pass the --kubeconfig of an administrator; to list this user's permissions: "+
			c.Kubectl("auth", "can-i", "--list"))
	case untrusted:
		return fail.Hint(fmt.Errorf("API server %s is not trusted: %w", c.Server(), err),
			"pass the --kubeconfig of this cluster; to see the current one: "+
				c.Kubectl("config", "view", "--minify"))
	case unreachable:
		return fail.Hint(fmt.Errorf("API server %s is unreachable: %w", c.Server(), err),
			hint.F("check that kube-apiserver runs, and its etcd: {steward health}"))
	case apierrors.IsTooManyRequests(err), apierrors.IsInternalError(err), apierrors.IsTimeout(err),
		apierrors.IsServiceUnavailable(err):
		return fail.Hint(err, c.Kubectl("get", "--raw", "/readyz?verbose"))
	}
	return err
}

// withoutURL drops the URL from the error of a request. Callers name the object instead.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}
