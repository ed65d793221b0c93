package store

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"

	"etcd-steward/internal/hint"
)

// azureSkewMax is how far the date of a request with an account key may be from Azure's clock.
const azureSkewMax = 15 * time.Minute

// azureKinds are the error codes of learn.microsoft.com/rest/api/storageservices/blob-service-error-codes,
// and the common ones, that say more than their HTTP status.
var azureKinds = map[string]Kind{
	"BlobNotFound":      NotFound,
	"ContainerNotFound": NoBucket, "ContainerBeingDeleted": NoBucket, "ResourceNotFound": NoBucket,
	"BlobAlreadyExists": Changed, // a lost exclusive create, with 409 instead of 412

	"AuthenticationFailed": BadCredentials, "InvalidAuthenticationInfo": BadCredentials,
	"KeyBasedAuthenticationNotPermitted": BadCredentials,

	"BlobArchived": Unreadable, "BlobBeingRehydrated": Unreadable, "BlobUsesCustomerSpecifiedEncryption": Unreadable,

	"BlobImmutableDueToPolicy": Locked, "BlobImmutableDueToLegalHold": Locked,
	"LeaseIdMissing": Locked, "SnapshotsPresent": Locked,

	"Md5Mismatch": Damaged, "BlockCountExceedsLimit": Invalid, "InvalidBlobType": Invalid,
}

// azureHint returns the hint for a kind whose usual one is about S3; "" for the others.
func azureHint(kind Kind) hint.Text {
	id, ok := map[Kind]hintID{
		Denied: hintAzureDenied, NoBucket: hintAzureContainer, Locked: hintAzureLocked,
		Unreadable: hintAzureArchived, Unavailable: hintAzureBusy, Invalid: hintAzureInvalid,
	}[kind]
	if !ok {
		return hint.Text{}
	}
	return id.text()
}

// azureError is a refusal in one line. It does not wrap the SDK's error, which has the whole answer.
type azureError struct {
	status     int
	code, text string
}

// Error implements error.
func (e *azureError) Error() string { return e.text }

// HTTPStatusCode is for httpStatus.
func (e *azureError) HTTPStatusCode() int { return e.status }

func azureCode(err error) string {
	if e, ok := errors.AsType[*azureError](err); ok {
		return e.code
	}
	return ""
}

// examine classifies the error of one attempt.
func (l *azureLogin) examine(ctx context.Context, err error) (f failure) {
	refusal, answered := errors.AsType[*azcore.ResponseError](err)
	connection, failed := errors.AsType[*url.Error](err)
	_, strange := errors.AsType[*strangeAnswer](err)
	switch {
	case ctx.Err() != nil:
		return failure{kind: Interrupted, err: ctx.Err()}
	case strange, KindOf(err) != "":
		f = examine(ctx, err)
	case answered:
		f = l.examineRefusal(refusal)
	case failed:
		f = examineConnection(connection)
		if f.hint = hintAzureConnect.text(l.settings.ServiceURL()); f.kind == Untrusted {
			f.hint = hintAzureCertificate.text(l.settings.ServiceURL())
		}
	default: // the answer cannot be decoded: it may have been cut off
		f = failure{kind: Unavailable, transient: true, err: err}
	}
	if f.hint = f.hint.Or(azureHint(f.kind)); f.kind == BadCredentials && (strange || l.settings.Identity == "") {
		f.hint = l.hint()
	} else if f.kind == BadCredentials { // the identity has a token, which this account does not take
		f.hint = hintAzureDenied.text()
	}
	return f
}

func (l *azureLogin) examineRefusal(refusal *azcore.ResponseError) failure {
	f, answer, code := judgeStatus(refusal.StatusCode), refusal.RawResponse, refusal.ErrorCode
	if kind, known := azureKinds[code]; known {
		f.kind, f.transient = kind, kind == Damaged
	}
	// The body's other elements repeat parts of the request.
	var body struct{ Message string }
	if payload, err := runtime.Payload(answer); err == nil {
		_ = xml.Unmarshal(payload, &body) // the answer to a HEAD has no body
	}
	message, _, _ := strings.Cut(body.Message, "\n")
	now, undated := http.ParseTime(answer.Header.Get("Date"))
	switch skew := time.Since(now).Abs(); {
	case code == "InvalidBlockList": // the blob shows whether this Put has lost a race
		f.kind, f.refused, message = Unavailable, false, "another writer of this name has discarded the blocks"
	case refusal.StatusCode != http.StatusForbidden || undated != nil:
	case l.key != nil && skew > azureSkewMax:
		f.kind, message = ClockSkew, fmt.Sprintf("the clocks differ by %s", skew.Round(time.Minute))
	case lapse(l.token(), now) != "":
		f.kind, message = BadCredentials, lapse(l.token(), now)
	}
	text := strings.Trim(code+": "+message[:min(len(message), 300)], ": ")
	text += fmt.Sprintf(" (HTTP %d, request %s)", refusal.StatusCode, answer.Header.Get("X-Ms-Request-Id"))
	f.err = &azureError{refusal.StatusCode, code, strings.TrimSpace(text)}
	return f
}

// lapse says why a SAS token is not valid at the store's time; "" if its dates are no cause.
func lapse(token string, now time.Time) string {
	switch start, end := SASValidity(token); {
	case !end.IsZero() && !now.Before(end):
		return "the SAS token expired at " + end.Format(time.RFC3339)
	case now.Before(start):
		return "the SAS token is not valid before " + start.Format(time.RFC3339)
	}
	return ""
}
