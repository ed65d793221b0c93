package store

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

// codeFailures are the error codes of docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html, and of
// other S3 servers, that say more than their HTTP status.
var codeFailures = map[string]failure{
	"NoSuchKey":     {kind: NotFound},
	"NoSuchVersion": {kind: NotFound},
	"NoSuchUpload":  {kind: NotFound},
	"NoSuchBucket":  {kind: NoBucket},

	// Also in the body of a 200, which the SDK reports as a 500.
	"AccessDenied":      {kind: Denied},
	"AllAccessDisabled": {kind: Denied},
	"AccountProblem":    {kind: Denied},

	"PreconditionFailed": {kind: Changed}, // also in the body of a 200

	"InvalidAccessKeyId":    {kind: BadCredentials},
	"SignatureDoesNotMatch": {kind: BadCredentials},
	"InvalidToken":          {kind: BadCredentials},
	"ExpiredToken":          {kind: BadCredentials},
	"TokenRefreshRequired":  {kind: BadCredentials},
	"InvalidTokenId":        {kind: BadCredentials}, // MinIO
	"InvalidSecurity":       {kind: BadCredentials},
	"NotSignedUp":           {kind: BadCredentials},
	"XAdminUserNotFound":    {kind: BadCredentials}, // versitygw, with a 404

	"RequestTimeTooSkewed": {kind: ClockSkew, transient: true},
	"RequestInTheFuture":   {kind: ClockSkew, transient: true},
	"RequestExpired":       {kind: ClockSkew, transient: true},

	"InvalidObjectState":   {kind: Unreadable}, // archived
	"EntityTooLarge":       {kind: TooLarge},
	"InsufficientCapacity": {kind: NoSpace},
	"MethodNotAllowed":     {kind: Unsupported},
	"InvalidBucketState":   {kind: Unsupported},

	"BadDigest":                   {kind: Damaged, transient: true},
	"IncompleteBody":              {kind: Damaged, transient: true},
	"XAmzContentSHA256Mismatch":   {kind: Damaged, transient: true},
	"XAmzContentChecksumMismatch": {kind: Damaged, transient: true},

	"RequestTimeout":          {kind: Unavailable, transient: true},
	"RequestTimeoutException": {kind: Unavailable, transient: true},
	"SlowDown":                {kind: Unavailable, transient: true, refused: true},
	"Throttling":              {kind: Unavailable, transient: true, refused: true},
	"ThrottlingException":     {kind: Unavailable, transient: true, refused: true},
	"RequestLimitExceeded":    {kind: Unavailable, transient: true, refused: true},
	"TooManyRequests":         {kind: Unavailable, transient: true, refused: true},
}

// statusFailures are the HTTP statuses that say more than their class. A 404 without a code is not NotFound:
// it does not come from S3.
var statusFailures = map[int]failure{
	http.StatusUnauthorized:          {kind: BadCredentials},
	http.StatusForbidden:             {kind: Denied},
	http.StatusRequestTimeout:        {kind: Unavailable, transient: true},
	http.StatusConflict:              {kind: Unavailable, transient: true},
	http.StatusPreconditionFailed:    {kind: Changed},
	http.StatusRequestEntityTooLarge: {kind: TooLarge},
	http.StatusTooManyRequests:       {kind: Unavailable, transient: true},
	http.StatusNotImplemented:        {kind: Unsupported},
	http.StatusInsufficientStorage:   {kind: NoSpace},
}

func judgeStatus(status int) failure {
	f, known := statusFailures[status]
	switch {
	case known:
	case status < 500:
		f.kind = Invalid
	default:
		f.kind, f.transient = Unavailable, true
	}
	f.refused = status < 500
	return f
}

// full matches the codes for a full disk or quota, such as QuotaExceeded, XMinioAdminBucketQuotaExceeded and
// InsufficientStorage.
var full = regexp.MustCompile(`Quota.*Exceeded|Exceeded.*Quota|StorageFull|DiskFull|InsufficientStorage|NoSpace`)

// examine classifies the error of one attempt.
func examine(ctx context.Context, err error) failure {
	if ctx.Err() != nil {
		return failure{kind: Interrupted, err: err}
	}
	if own, ok := errors.AsType[*Error](err); ok {
		return failure{kind: own.Kind, refused: true, err: own.Err, hint: own.Hint}
	}
	if strange, ok := errors.AsType[*strangeAnswer](err); ok {
		f := strange.failure
		f.err = strange
		return f
	}
	cause := err
	if op, ok := errors.AsType[*smithy.OperationError](err); ok {
		cause = op.Err // without the SDK's outermost words, which repeat ours
	}
	connection, failed := errors.AsType[*url.Error](err)
	api, answered := errors.AsType[smithy.APIError](err)
	switch status := httpStatus(err); {
	case strings.Contains(err.Error(), "get identity"):
		// A metadata or token service has failed or refused, not the store.
		if isBusy(status, api) {
			return failure{kind: Unavailable, transient: true, refused: true, err: cause}
		}
		return failure{
			kind: BadCredentials, transient: failed && examineConnection(connection).transient,
			refused: true, err: cause,
		}
	case answered:
		return examineAPI(api, status, err)
	case failed:
		return examineConnection(connection)
	case status == 0:
		// Nothing was sent: the SDK rejects its settings, such as AWS_USE_FIPS_ENDPOINT with an endpoint.
		return failure{kind: Invalid, notSent: true, refused: true, err: cause, hint: hintAWSSettings.text()}
	case status >= 300: // with a body that is no XML
		f := judgeStatus(status)
		f.err = cause
		return f
	}
	// The answer cannot be decoded: it may have been cut off.
	return failure{kind: Unavailable, transient: true, err: cause}
}

// isBusy reports whether a token service has failed for the moment. STS throttles with status 400, and also
// gives that if it cannot reach the identity provider. api can be nil.
func isBusy(status int, api smithy.APIError) bool {
	if api != nil && (api.ErrorCode() == "IDPCommunicationError" || api.ErrorCode() == "Throttling" ||
		codeFailures[api.ErrorCode()].kind == Unavailable) {
		return true
	}
	return status >= http.StatusInternalServerError || status == http.StatusTooManyRequests
}

func examineAPI(api smithy.APIError, status int, err error) failure {
	code, message := api.ErrorCode(), api.ErrorMessage()
	f, known := codeFailures[code]
	switch {
	case full.MatchString(code):
		f = failure{kind: NoSpace}
	case aboutKMS.MatchString(code + " " + message):
		f = kmsFailure(code, status, err)
	case strings.Contains(message, "stored using a form of Server Side Encryption"): // with its writer's key
		f = failure{kind: Unreadable}
	case strings.Contains(message, "object protected by object lock"): // with the code AccessDenied
		f = failure{kind: Locked}
	case strings.Contains(strings.ReplaceAll(message, " ", ""), "missingObjectLockConfiguration"):
		f = failure{kind: Unsupported} // versitygw spells it without spaces
	case message == "Forbidden: Invalid signature", strings.HasPrefix(message, "Forbidden: No such key:"):
		f = failure{kind: BadCredentials} // Garage, with the code AccessDenied
	case !known:
		f = judgeStatus(status)
	}
	f.refused = f.refused || status >= 300 && status < 500
	text := code
	if message != "" && message != code {
		text += ": " + message
	}
	text += fmt.Sprintf(" (HTTP %d", status)
	if r, ok := errors.AsType[interface {
		error
		ServiceRequestID() string
	}](err); ok && r.ServiceRequestID() != "" {
		text += ", request " + r.ServiceRequestID()
	}
	f.err = &apiError{err, text + ")"}
	return f
}

// apiError says in one short line what the SDK spreads over several clauses.
type apiError struct {
	error
	text string
}

// Error implements error.
func (e *apiError) Error() string { return e.text }

// Unwrap returns the SDK's error.
func (e *apiError) Unwrap() error { return e.error }

func examineConnection(err *url.Error) failure {
	server := "URL"
	if at, err := url.Parse(err.URL); err == nil {
		server = serverURL(at.Scheme, at.Host)
	}
	f := failure{kind: Unreachable, transient: true, err: err.Err, hint: hintConnect.text(server)}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		f.notSent = op.Op == "dial" || op.Op == "proxyconnect"
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		f.notSent, f.transient = true, !dns.IsNotFound
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return failure{kind: Untrusted, notSent: true, err: err.Err, hint: hintCertificate.text(server)}
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok ||
		strings.Contains(err.Error(), "server gave HTTP response to HTTPS client") {
		return failure{
			kind: Unreachable, notSent: true, err: fmt.Errorf("the endpoint does not speak TLS: %w", err.Err),
			hint: hintPlainHTTP.text(strings.Replace(server, "https:", "http:", 1)),
		}
	}
	return f
}

func httpStatus(err error) int {
	if r, ok := errors.AsType[interface {
		error
		HTTPStatusCode() int
	}](err); ok {
		return r.HTTPStatusCode()
	}
	return 0
}

const (
	backoffMin = 100 * time.Millisecond
	// A server that has only refused connections is probably misspelt: the user should know in about 3 s.
	dialAttempts = 6
)

// request sends a request of the SDK's client; see do.
func request[In, Out any](ctx context.Context, s *s3Store, op, key string,
	send func(context.Context, *In, ...func(*s3.Options)) (*Out, error), in *In,
) (out *Out, err error) {
	err = s.do(ctx, op, key, tries{}, func() (err error) {
		out, err = send(ctx, in)
		return err
	})
	return out, err
}

// A retrier repeats the requests of one store.
type retrier struct {
	attempts   int
	backoffMax time.Duration
	// examine classifies the error of one attempt.
	examine func(context.Context, error) failure
	// renew reports whether a refused request would now have other credentials.
	renew func(context.Context, failure) bool
}

// do repeats a request until it succeeds, fails permanently, or has no attempts left. made are earlier
// attempts of the same operation. All errors are *Error.
func (s *retrier) do(ctx context.Context, op, key string, made tries, send func() error) error {
	for {
		err := send()
		if err == nil {
			return nil
		}
		if f := s.examine(ctx, err); !s.again(ctx, f, &made) {
			return f.error(ctx, op, key, made.n)
		}
	}
}

// tries are the failed attempts at a request.
type tries struct {
	n       int
	reached bool // the server was there in one of them
	skewed  int  // how often the server rejected the clock
	renewed bool // the keys
	// corrected is set once an attempt with the wrong region has not been counted.
	corrected bool
}

// again counts a failed attempt, waits, and reports whether another one should be made.
func (s *retrier) again(ctx context.Context, f failure, made *tries) bool {
	if f.corrected && !made.corrected {
		made.corrected = true
		return true
	}
	made.n++
	made.reached = made.reached || !f.notSent
	if f.kind == ClockSkew {
		made.skewed++ // the SDK corrects its clock once it has seen the server's
	}
	if !made.renewed && s.renew(ctx, f) {
		made.renewed = true
		return true
	}
	limit := s.attempts
	if !made.reached {
		limit = min(limit, dialAttempts)
	}
	if !f.transient || made.skewed > 1 || made.n >= limit {
		return false
	}
	pause := min(backoffMin<<min(made.n-1, 16), s.backoffMax)
	// Half of it is random, so that several hosts do not retry in step.
	return wait.Sleep(ctx, pause/2+rand.N(pause/2+1)) == nil //nolint:gosec // jitter, not secrecy
}

// failure is what is known about a failed attempt.
type failure struct {
	kind      Kind
	transient bool // worth another attempt
	notSent   bool // the server cannot have seen it
	refused   bool // the server has certainly not executed it
	corrected bool // the next attempt is signed for the region that the server has named
	err       error
	hint      hint.Text // see Error
}

// mayBeDone reports whether the request may have been executed, as after a lost response.
func (f failure) mayBeDone() bool { return !f.notSent && !f.refused }

func (f failure) error(ctx context.Context, op, key string, attempts int) error {
	if ctx.Err() != nil {
		return &Error{Op: op, Key: key, Kind: Interrupted, Err: interruption(ctx, f.err)}
	}
	err := f.err
	if attempts > 1 {
		err = fmt.Errorf("%w (after %d attempts)", err, attempts)
	}
	return &Error{Op: op, Key: key, Kind: f.kind, Err: err, Hint: f.hint}
}
