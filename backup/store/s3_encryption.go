package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
)

// Encryption is the server-side encryption that every write requests. The zero value leaves it to the bucket.
type Encryption struct {
	Mode   string // AES256, aws:kms or aws:kms:dsse; "" means aws:kms if KMSKey is set
	KMSKey string // ID, ARN or alias; "" means the server's default key
}

const kmsKeyMax = 2048

// Check returns an error for settings that no server accepts.
func (e Encryption) Check() error {
	switch {
	case e.Mode != "" && e.Mode != "AES256" && e.Mode != "aws:kms" && e.Mode != "aws:kms:dsse":
		return fmt.Errorf("unknown server-side encryption %.40q: want AES256, aws:kms or aws:kms:dsse", e.Mode)
	case e.Mode == "AES256" && e.KMSKey != "":
		return errors.New("a KMS key needs aws:kms or aws:kms:dsse, not AES256")
	case len(e.KMSKey) > kmsKeyMax,
		strings.ContainsFunc(e.KMSKey, func(r rune) bool { return r <= ' ' || r > '~' }):
		return fmt.Errorf("invalid KMS key: want an ID, ARN or alias of at most %d characters, without spaces",
			kmsKeyMax)
	}
	return nil
}

// addTo sets the headers on the requests that create an object. S3 rejects them on all others.
func (e Encryption) addTo(stack *middleware.Stack) error {
	if e == (Encryption{}) {
		return nil
	}
	mode, key := types.ServerSideEncryption(cmp.Or(e.Mode, "aws:kms")), optional(e.KMSKey)
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("steward:encryption",
		func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (
			middleware.InitializeOutput, middleware.Metadata, error,
		) {
			switch p := in.Parameters.(type) {
			case *s3.PutObjectInput:
				p.ServerSideEncryption, p.SSEKMSKeyId = mode, key
			case *s3.CreateMultipartUploadInput:
				p.ServerSideEncryption, p.SSEKMSKeyId = mode, key
			}
			return next.HandleInitialize(ctx, in)
		}), middleware.Before)
}

// optional returns nil for an empty parameter, which the SDK would send.
func optional(value string) *string {
	if value == "" {
		return nil
	}
	return &value
}

// aboutKMS matches the code and message of a refusal by the server's key service. AWS passes its codes on as
// KMS.NAME, and MinIO as kms:NAME.
var aboutKMS = regexp.MustCompile(`^(KMS\.|kms:)|kms:(Decrypt|GenerateDataKey)|` +
	`ciphertext refers to a customer master key|KMS is not configured`)

// kmsFailure classifies such a refusal. Only a failed read says something about an object.
func kmsFailure(code string, status int, err error) failure {
	if strings.Contains(code, "Throttling") || status >= 500 && status != http.StatusNotImplemented {
		return failure{kind: Unavailable, transient: true}
	}
	f := failure{kind: Denied, refused: true, hint: hintKMS.text()}
	if op, ok := errors.AsType[*smithy.OperationError](err); ok && op.Operation() == "GetObject" {
		f.kind = Unreadable
	}
	return f
}
