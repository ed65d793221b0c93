package store

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"strings"
)

// Parent returns the store of the directory above this one.
func (s *fileStore) Parent(context.Context) (Store, error) {
	return &fileStore{root: filepath.Dir(s.root), up: s.up, down: s.down}, nil
}

// Parent returns the store of the prefix above this one.
func (s *s3Store) Parent(ctx context.Context) (Store, error) {
	if s.prefix == "" {
		err := fmt.Errorf("%s is a whole bucket: move its objects below a prefix with the cluster's name", s)
		return nil, &Error{Op: "open", Kind: Invalid, Err: err}
	}
	above, _ := path.Split(s.prefix)
	return openS3(ctx, s.bucket, strings.TrimSuffix(above, "/"), s.opts, s.limits)
}
