package local

import (
	"context"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
)

// A Loan lets a master read one node kit, without the identity and without S3 keys that can read backups.
type Loan struct {
	FileKeys []byte            `json:"file_keys"`
	Links    map[string]string `json:"links,omitempty"`
}

// loanValid is enough for one step.
const loanValid = 15 * time.Minute

// lendKit opens the newest node kit of another host. That host still checks the kit's signature itself.
func (j *job) lendKit(ctx context.Context) (Loan, error) {
	s, err := j.Session()
	if err != nil {
		return Loan{}, err
	}
	s.TypedIdentities = j.secrets.Identities
	identities, err := s.Identities()
	if err != nil {
		return Loan{}, err
	}
	r, err := s.Silent().Repository(ctx)
	if err != nil {
		return Loan{}, err
	}
	all := kit.StoreOf(r.Documents())
	found, err := all.Find(ctx, j.KitOf, "")
	if err != nil {
		return Loan{}, err
	}
	keys := envelope.CollectFileKeys(identities)
	_, err = all.Open(ctx, found, []age.Identity{keys})
	if err != nil {
		return Loan{}, err
	}
	settings, err := s.Config.StoreConfig()
	if err != nil {
		return Loan{}, err
	}
	settings.URL = repo.StoreURL(r.Store())
	links, err := settings.LinksTo(ctx, []string{r.Cluster() + "/" + found.Object.Key}, loanValid)
	return Loan{FileKeys: keys.Bytes(), Links: links}, err
}

// decrypting returns all that can decrypt objects for a request.
func (s Secrets) decrypting() ([]age.Identity, error) {
	if len(s.Loan.FileKeys) == 0 {
		return s.Identities, nil
	}
	keys, err := envelope.ParseFileKeys(s.Loan.FileKeys)
	return append([]age.Identity{keys}, s.Identities...), err
}
