package copies

import (
	"context"
	"fmt"
	"path"
	"strings"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	// A seeker's pages begin with shortPage objects, and grow by pageGrowth while most of them are used.
	shortPage  = 8
	pageGrowth = 3
	// listedMax bounds the objects that one comparison keeps in memory.
	listedMax = 200_000
)

var errTooMany = fmt.Errorf("more than %d objects to compare", listedMax)

// listPage returns the first n objects below a prefix that follow a key.
func listPage(ctx context.Context, st store.Store, prefix, after string, n int) ([]store.Info, error) {
	var page []store.Info
	for info, err := range st.List(store.ExpectListed(ctx, n), prefix, after) {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", st, err)
		}
		page = append(page, info)
		if len(page) == n {
			break
		}
	}
	return page, nil
}

// A seeker moves forward through a listing, and does not request what it leaps over.
type seeker struct {
	store      store.Store
	page       []store.Info
	size, used int
	ended      bool
}

// firstAfter returns the object that follows a key; a zero one at the end. The keys of calls must ascend.
func (s *seeker) firstAfter(ctx context.Context, key string) (_ store.Info, err error) {
	for len(s.page) > 0 && s.page[0].Key <= key {
		s.page = s.page[1:]
	}
	if len(s.page) == 0 && !s.ended {
		if 2*s.used > s.size {
			s.size = min(pageGrowth*s.size, repo.FoldBatchSize)
		} else {
			s.size = shortPage
		}
		s.page, err = listPage(ctx, s.store, "", key, s.size)
		s.used, s.ended = 0, len(s.page) < s.size
	}
	if len(s.page) == 0 {
		return store.Info{}, err
	}
	s.used++
	return s.page[0], nil
}

// justBefore returns a key that sorts before another, with none of steward's in between.
func justBefore(key string) string { return key[:max(0, len(key)-1)] }

// leapOver returns the key to continue after, in order to skip the rest of an object's directory. It also
// makes the next page short, since the listing may arrive in another long directory.
func (s *seeker) leapOver(dir string) string {
	s.used = -s.size
	return strings.TrimSuffix(dir, "/") + "0" // '0' follows '/'
}

// logOf returns the directory of a timeline's segments.
func logOf(t object.Timeline) string { return t.String() + "/changes/" }

// walk passes the objects of a store to visit, which returns whether to keep one, and the key to continue
// after. It skips the directories in without.
func (s *seeker) walk(ctx context.Context, without []string, visit func(store.Info) (bool, string),
) (kept []store.Info, _ error) {
	for after := ""; len(kept) <= listedMax; {
		info, err := s.firstAfter(ctx, after)
		if info.Key == "" {
			return kept, err
		}
		keep, next := visit(info)
		for _, dir := range without {
			if strings.HasPrefix(info.Key, dir) {
				keep, next = false, s.leapOver(dir)
			}
		}
		if keep {
			kept = append(kept, info)
		}
		after = max(next, info.Key)
	}
	return nil, errTooMany
}

// OutlineCatalog returns a catalog with all backups, and with the first segment of each timeline.
func OutlineCatalog(ctx context.Context, r *repo.Repo) (*repo.Catalog, error) {
	s := &seeker{store: r.Store()}
	without := []string{object.AuditPrefix, object.CoordinationPrefix, object.KitsPrefix, object.PlansPrefix}
	listed, err := s.walk(ctx, without, func(info store.Info) (bool, string) {
		if _, err := object.ParseSegmentKey(info.Key); err == nil {
			return true, s.leapOver(path.Dir(path.Dir(info.Key)))
		}
		return true, ""
	})
	if err != nil {
		return nil, err
	}
	return repo.CatalogOf(ctx, r, listed)
}

// counterparts returns the objects of a store that have the keys of some others, which are sorted.
func counterparts(ctx context.Context, st store.Store, of []store.Info) (found []store.Info, _ error) {
	s := &seeker{store: st}
	for _, want := range of {
		info, err := s.firstAfter(ctx, justBefore(want.Key))
		for info.Key != "" && info.Key < want.Key {
			info, err = s.firstAfter(ctx, info.Key)
		}
		if err != nil {
			return nil, err
		}
		if info.Key == want.Key {
			found = append(found, info)
		}
	}
	return found, nil
}
