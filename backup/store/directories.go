package store

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Directories returns the names of the directories in a directory ("" is the top), in byte order. It needs
// one request for 1,000 entries. A directory with more than limit entries of any kind is TooLarge.
func (s *s3Store) Directories(ctx context.Context, dir string, limit int) ([]string, error) {
	return lister{s}.directories(ctx, dir, limit)
}

func (s lister) directories(ctx context.Context, dir string, limit int) ([]string, error) {
	list := func(dir string) ([]string, error) { return s.entries(ctx, dir, limit) }
	return directoryNames(dir, limit, list)
}

// Directories is the same as that of S3.
func (s *fileStore) Directories(_ context.Context, dir string, limit int) ([]string, error) {
	return directoryNames(dir, limit, s.entries)
}

func directoryNames(dir string, limit int, list func(string) ([]string, error)) (names []string, err error) {
	if dir != "" {
		dir += "/"
	}
	if err := checkList(dir, ""); err != nil {
		return nil, err
	}
	entries, err := list(dir)
	if err != nil {
		return nil, err
	}
	if len(entries) > limit {
		return nil, &Error{Op: "list", Key: dir, Kind: TooLarge, Err: fmt.Errorf("over %d entries", limit)}
	}
	for _, key := range entries {
		name, isDirectory := strings.CutSuffix(strings.TrimPrefix(key, dir), "/")
		if isDirectory && validateKey(name) == nil && !strings.Contains(name, "/") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// entries returns the keys in a directory, those of directories with a slash. It stops after limit.
func (s lister) entries(ctx context.Context, dir string, limit int) (keys []string, err error) {
	for q := (pageQuery{prefix: dir, directories: true}); len(keys) <= limit; {
		page, err := s.page(ctx, q)
		if err != nil {
			return nil, err
		}
		keys = append(keys, page.directories...)
		for _, info := range page.infos {
			keys = append(keys, info.Key)
		}
		if q.token = page.next; q.token == "" {
			break
		}
	}
	return keys, nil
}

// entries returns the keys in a directory, those of directories with a slash.
func (s *fileStore) entries(dir string) ([]string, error) {
	if err := s.checkRoot("list"); err != nil {
		return nil, err
	}
	var all keyPart
	if err := (&fileWalk{root: s.root, prefix: dir}).readPart(directoryOf(dir), &all); err != nil {
		return nil, s.fail("list", dir, err)
	}
	return all.keys, nil
}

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
