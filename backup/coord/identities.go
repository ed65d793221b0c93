package coord

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// An IdentityCheck records that a person's identity has decrypted a backup.
type IdentityCheck struct {
	At       time.Time         `json:"at"` // by the clock of Host
	Host     string            `json:"host"`
	Snapshot object.SnapshotID `json:"snapshot"`
}

func (c IdentityCheck) endedAt() time.Time { return c.At }
func (c IdentityCheck) succeeded() bool    { return true }

func (c IdentityCheck) withHost(host string) IdentityCheck {
	c.Host = host
	return c
}

func (c IdentityCheck) isPlausible() bool {
	_, err := object.ParseSnapshotID(string(c.Snapshot))
	return err == nil && c.At.Unix() > 0 && trust.ValidateHost(c.Host) == nil
}

func (m Marks) identityChecks() history[IdentityCheck] {
	return history[IdentityCheck]{m.docs, object.CoordinationPrefix + "identities/", "identity-checks"}
}

// PutIdentityCheck adds a check to the history of this machine's key.
func (m Marks) PutIdentityCheck(ctx context.Context, c IdentityCheck) error {
	c.At = c.At.UTC()
	if err := m.identityChecks().add(ctx, c); err != nil {
		return fmt.Errorf("record the check of the identity: %w", err)
	}
	return nil
}

// LastIdentityCheck returns the newest check that counts, by the rules of Drills; zero if there is none.
func (m Marks) LastIdentityCheck(ctx context.Context) (IdentityCheck, error) {
	all, err := m.identityChecks().read(ctx)
	if len(all) == 0 {
		return IdentityCheck{}, err
	}
	return all[0], nil
}
