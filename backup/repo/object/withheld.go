package object

import (
	"errors"

	"etcd-steward/backup/store"
)

func (d *Documents) noteWithheld(key string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !errors.Is(ExceptRefusal(err), store.Unreadable):
		delete(d.withheld, key)
	case d.withheld == nil:
		d.withheld = map[string]error{key: err}
	default:
		d.withheld[key] = err
	}
}

// Withheld returns the store's refusal if the last ReadVersion of a key gave an empty document in its place.
func (d *Documents) Withheld(key string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.withheld[key]
}
