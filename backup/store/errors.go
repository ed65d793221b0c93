package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"strings"

	"etcd-steward/internal/hint"
)

// Kind classifies errors, for callers that branch on it and for hints.
type Kind string

// The kinds. A caller that handles none of them treats the error as final for this attempt.
const (
	// NotFound: the object does not exist.
	NotFound Kind = "not found"
	// Exists: an exclusive create found another object with the key.
	Exists Kind = "exists already"
	// Changed: a compare-and-swap found another version than the caller's.
	Changed Kind = "changed by another writer"
	// Denied: the credentials are valid, but lack the right.
	Denied Kind = "access denied"
	// BadCredentials: the store does not know the key, or the signature is wrong.
	BadCredentials Kind = "bad credentials"
	// NoBucket: the bucket, or the directory of a file store, does not exist.
	NoBucket Kind = "no such bucket"
	// ClockSkew: the clocks of this machine and the store differ too much.
	ClockSkew Kind = "clock skew"
	// Unreachable: no connection (name, route, port, timeout).
	Unreachable Kind = "unreachable"
	// Untrusted: the store's certificate is expired, for another name, or not signed by a trusted CA.
	Untrusted Kind = "certificate not trusted"
	// Locked: an Object Lock forbids the deletion.
	Locked Kind = "locked"
	// NoSpace: the store's disk or quota is full.
	NoSpace Kind = "no space"
	// TooLarge: something in front of the store refuses requests of this size.
	TooLarge Kind = "request too large"
	// NotS3: the answer does not come from an S3 server.
	NotS3 Kind = "not an S3 server"
	// Damaged: bytes changed on the way or in the store.
	Damaged Kind = "damaged"
	// Unreadable: the store has the object, but cannot return it with these credentials, as it is archived or
	// encrypted with another key. This says nothing about other objects.
	Unreadable Kind = "cannot be read"
	// Unsupported: the store does not support the request.
	Unsupported Kind = "not supported by this store"
	// Unavailable: the store returns server errors or throttles, also after retries.
	Unavailable Kind = "unavailable"
	// Invalid: the request itself is wrong (a key, a URL, a range).
	Invalid Kind = "invalid request"
	// SourceFailed: the reader passed to Put failed, not the store.
	SourceFailed Kind = "source failed"
	// Interrupted: the caller's context ended. If it was cancelled, errors.Is(err, context.Canceled) holds
	// too.
	Interrupted Kind = "interrupted"
)

// Error makes a Kind usable with errors.Is.
func (k Kind) Error() string { return string(k) }

// Error is the error of every Store method.
type Error struct {
	Op   string // put, get, head, list, delete, open
	Key  string // "" if the operation has none
	Kind Kind
	Err  error // the cause, from the SDK or the file system
	// Hint is a more specific next step than the kind's; see HintFor.
	Hint hint.Text
	// whole is set if Err can be understood without the kind.
	whole bool
}

// Error is one line: operation, key, kind, cause.
func (e *Error) Error() string {
	s := e.Op
	if e.Key != "" {
		s += " " + e.Key
	}
	if !e.whole {
		s += ": " + string(e.Kind)
	}
	if e.Err != nil {
		s = fmt.Sprintf("%s: %v", s, e.Err)
	}
	return s
}

// Unwrap returns the kind and the cause. An interrupted connection can also cause io.EOF, which must not be
// taken for an object's end.
func (e *Error) Unwrap() []error {
	switch {
	case e.Err == nil:
		return []error{e.Kind}
	case errors.Is(e.Err, io.EOF):
		return []error{e.Kind, notEOF{e.Err}}
	}
	return []error{e.Kind, e.Err}
}

// notEOF hides io.EOF among the causes of an error.
type notEOF struct{ error }

func (n notEOF) Is(target error) bool { return target != io.EOF && errors.Is(n.error, target) } //nolint:errorlint // only this value
func (n notEOF) As(target any) bool   { return errors.As(n.error, target) }

// KindOf returns the kind of err, or "" if err does not come from a store.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return ""
}

// interrupted returns the error of an operation whose context has ended.
func interrupted(ctx context.Context, op, key string) *Error {
	return &Error{Op: op, Key: key, Kind: Interrupted, Err: interruption(ctx, nil)}
}

// interruption adds the last failure to the context's own error: "deadline exceeded" does not say what was
// slow.
func interruption(ctx context.Context, last error) error {
	cause := context.Cause(ctx)
	if ctx.Err() != nil && !errors.Is(cause, ctx.Err()) {
		cause = fmt.Errorf("%w: %w", ctx.Err(), cause)
	}
	if last == nil || errors.Is(last, ctx.Err()) {
		return cause
	}
	return fmt.Errorf("%w; last: %w", cause, last)
}

// hintID names a hint: the kind of an error, or a more specific cause.
type hintID string

// Causes with a hint of their own.
const (
	hintSlow         hintID = "deadline exceeded"
	hintDeleteFull   hintID = "no space for a deletion"
	hintDataDenied   hintID = "keys that cannot read backups"
	hintConnect      hintID = "connection failed"
	hintCertificate  hintID = "certificate not trusted by the client"
	hintCAFile       hintID = "unusable CA file"
	hintPlainHTTP    hintID = "server without TLS"
	hintWantsTLS     hintID = "server with TLS only"
	hintProxy        hintID = "proxy refused to connect"
	hintImpostor     hintID = "answer of another server"
	hintRegion       hintID = "bucket in another region"
	hintRedirect     hintID = "redirected"
	hintAWSSettings  hintID = "settings that the SDK refuses"
	hintKMS          hintID = "refusal of the key service"
	hintNoKeys       hintID = "no access keys"
	hintNoDirectory  hintID = "no directory"
	hintNotDirectory hintID = "a file in place of the directory"
	hintOwner        hintID = "directory of another user"
	hintReadOnly     hintID = "read-only file system"
	hintObstacle     hintID = "a file in place of a directory in the store"
	hintFileSystem   hintID = "file system without hard links or locks"
	hintDisk         hintID = "disk error"
	hintLostWrites   hintID = "disk that discards writes"
)

// Causes in Azure, where the hints about S3's settings would be wrong.
const (
	hintAzureLogin       hintID = "key or token that Azure refuses"
	hintAzureWorkload    hintID = "no token for the workload identity"
	hintAzureManaged     hintID = "no token for the managed identity"
	hintAzureDenied      hintID = "access that Azure denies"
	hintAzureContainer   hintID = "no container"
	hintAzureLocked      hintID = "immutable blob"
	hintAzureArchived    hintID = "archived blob"
	hintAzureBusy        hintID = "Azure is busy"
	hintAzureInvalid     hintID = "request that Azure refuses"
	hintAzureConnect     hintID = "connection to Azure failed"
	hintAzureCertificate hintID = "certificate of Azure not trusted"
	hintAzureNamespace   hintID = "hierarchical namespace"
)

// hints has all hints of this package, as formats of [hint.F]. The text after the last ": " is a command that
// works when typed. TestHintsAreTyped requires a script that follows each hint.
var hints = map[hintID]string{
	hintID(NotFound):       "list the backups that exist: {steward backup list --all}",
	hintID(Exists):         "another process stored this object first; list the backups that exist: {steward backup list --all}",
	hintID(Changed):        "another process changed this object at the same time; run the command again",
	hintID(Denied):         "allow this in the policy of the access key (docs/reference/security.md), or set s3.sse if the bucket demands encrypted writes; see which key applies: {steward config show}",
	hintID(BadCredentials): "correct the access key, its secret or its session token; see where they come from: {steward config show}",
	hintID(NoBucket):       "create the bucket, or correct the store's URL; see which URL applies: {steward config show}",
	hintID(ClockSkew):      "synchronize this machine's clock, or the store's: timedatectl",
	hintID(Locked):         "wait until the object's lock ends",
	hintID(NoSpace):        "raise the store's quota, or remove the backups that retention does not keep: {steward backup prune}",
	hintID(Damaged):        "run the command again; if it fails again, check this machine's memory and disks: dmesg",
	hintID(Unreadable):     "retrieve archived objects and exclude the store's prefix from rules that archive, or enable the bucket's KMS key and allow kms:Decrypt; then: {steward backup verify}",
	hintID(Unsupported):    "use another store, or turn off the setting that needs this: {steward config show}",
	hintID(Unavailable):    "check the store's own log and status; run the command again when it has recovered",
	hintID(TooLarge):       "let the proxy in front of the store accept requests of 16 MiB (in nginx, client_max_body_size 16m)",
	hintID(Invalid):        "correct the store's URL, s3.region or s3.path_style; see which values apply: {steward config show}",
	hintID(SourceFailed):   "check the disk that holds the local file: dmesg",

	hintAzureLogin:       "renew the account key or the SAS token, or correct azure.account; see which file applies: {steward config show}",
	hintAzureWorkload:    "give the pod the label azure.workload.identity/use, and its service account a federated credential (docs/backup/azure.md)",
	hintAzureManaged:     "assign the identity to this virtual machine, or correct azure.client_id (docs/backup/azure.md)",
	hintAzureDenied:      "check the key or token, and grant the login access to the container, and this machine in the account's firewall (docs/backup/azure.md); see which login applies: {steward config show}",
	hintAzureContainer:   "create the container, or correct the store's URL; see which URL and account apply: {steward config show}",
	hintAzureLocked:      "end the blob's immutability policy, legal hold or lease, or delete its snapshots (docs/backup/azure.md)",
	hintAzureArchived:    "rehydrate archived blobs, and exclude the store's prefix from rules that archive; then: {steward backup verify}",
	hintAzureBusy:        "check the account's load and Azure's status; run the command again when it has recovered",
	hintAzureInvalid:     "correct the store's URL, azure.account or azure.endpoint; see which values apply: {steward config show}",
	hintAzureConnect:     "check azure.account, azure.endpoint, HTTPS_PROXY and the network: {curl -sSv -o /dev/null %s}",
	hintAzureCertificate: "add the server's CA to those of the system, and check the certificate's names and dates: {curl -sSvk -o /dev/null %s}",
	hintAzureNamespace:   "use a storage account without a hierarchical namespace",

	hintSlow:         "the store did not answer in time; check its load, and the network to it",
	hintDeleteFull:   "raise the store's quota; it has no room even for a deletion",
	hintDataDenied:   "use the keys of the restore role, which alone reads backups (docs/reference/security.md); see which key applies: {steward config show}",
	hintConnect:      "check s3.endpoint (https or http, name, port) and the network: {curl -sSv -o /dev/null %s}",
	hintCertificate:  "check s3.ca_file, and the certificate's names and dates: {curl -sSvk -o /dev/null %s}",
	hintCAFile:       "pass the S3 server's CA certificate in PEM with --s3-ca-file or s3.ca_file; see which applies: {steward config show}",
	hintPlainHTTP:    "if the server is meant to run without TLS, set s3.endpoint (--s3-endpoint) to %s",
	hintWantsTLS:     "set s3.endpoint (--s3-endpoint) to %s, and s3.ca_file to the server's CA unless the system trusts it",
	hintProxy:        "let the proxy connect to the store, or bypass it, in stewardd's unit as well: {export NO_PROXY=%s}",
	hintImpostor:     "check s3.endpoint, HTTPS_PROXY and NO_PROXY; see what answers: {curl -sSi %s}",
	hintRegion:       "set s3.region (--s3-region) to %s",
	hintRedirect:     "if that is the store, set s3.endpoint (--s3-endpoint) to its URL",
	hintAWSSettings:  "unset the AWS_* variable that causes this, or correct AWS's configuration file: env | grep -o '^AWS_[A-Z0-9_]*'",
	hintKMS:          "enable the KMS key, and allow kms:Decrypt and kms:GenerateDataKey on it (docs/reference/security.md); see s3.sse and s3.kms_key: {steward config show}",
	hintNoKeys:       "set s3.access_key_id_file and s3.secret_access_key_file for this store, or put its keys into /etc/steward/credentials, as s3-access-key-id and s3-secret-access-key for the first store, or as copy-access-key-id and copy-secret-access-key for a copy",
	hintNoDirectory:  "mount its disk, or create it: {mkdir -p -m 0700 %s}",
	hintNotDirectory: "correct the store's path; see which path applies: {steward config show}",
	hintOwner:        "run this as root, or as the owner of the directory (on NFS, root needs no_root_squash): {namei -l %s}",
	hintReadOnly:     "remount the file system for writing; see how it is mounted: {findmnt -T %s}",
	hintObstacle:     "move the file that is in the way: {namei -l %s}",
	hintFileSystem:   "use a local disk or NFS, or name a mounted bucket by its own URL (s3:// or az://); see what is mounted: {findmnt -T %s}",
	hintDisk:         "check the disk that holds the store: dmesg",
	hintLostWrites:   "use a store on another disk until this one is repaired; see which disk it is: {findmnt -T %s}",
}

// text returns the hint with its values, which are quoted in a command.
func (id hintID) text(values ...any) hint.Text { return hint.F(hints[id], values...) }

// HintFor returns the next step for a user whose command failed with err; none if err does not come from
// a store, or needs none. It is never part of an error's text.
func HintFor(err error) hint.Text {
	e, ok := errors.AsType[*Error](err)
	switch {
	case !ok:
		return hint.Text{}
	case e.Kind == SourceFailed && KindOf(e.Err) != "":
		return HintFor(e.Err) // an object that is copied from another store
	case !e.Hint.IsZero():
		return e.Hint
	case e.Kind == Interrupted && errors.Is(err, context.DeadlineExceeded):
		return hintSlow.text()
	case e.Kind == Denied && (e.Op == "get" || e.Op == "head") && strings.Contains(path.Base(e.Key), ".zst"):
		return hintDataDenied.text() // allowing it would let a master read the past
	case e.Kind == NoSpace && e.Op == "delete":
		return hintDeleteFull.text()
	}
	return hintID(e.Kind).text()
}

// serverURL returns the URL of a server.
func serverURL(scheme, host string) string { return (&url.URL{Scheme: scheme, Host: host}).String() }
