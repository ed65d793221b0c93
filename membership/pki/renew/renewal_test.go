package renew

import (
	"testing"
	"time"

	"etcd-steward/membership/pki"
)

// TestIsDue checks the third of the lifetime, and that no certificate is replaced without a gain.
func TestIsDue(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		ca, leaf, age time.Duration // in days
		due, refused  bool
	}{
		{ca: 3650, leaf: 90, age: 59},
		{ca: 3650, leaf: 90, age: 60, due: true},
		{ca: 3650, leaf: 90, age: 91, due: true},
		{ca: 3650, leaf: 3000, age: 2500},
		{ca: 3650, leaf: 3000, age: 2700, due: true},
		{ca: 100, leaf: 90, age: 60, due: true},
		{ca: 90, leaf: 365, age: 60, refused: true},
	} {
		b := &Batch{Now: time.Now(), Validity: c.leaf * day, Daemon: noDaemon}
		var err error
		if b.CA, err = pki.NewAuthority("ca", "", b.Now, c.ca*day); err != nil {
			t.Fatal(err)
		}
		old, err := b.newCredential(pki.Profile{CommonName: "m1"}, "")
		if err != nil {
			t.Fatal(err)
		}
		b.Now, b.Validity = b.Now.Add(c.age*day), 0
		if due, err := b.isDue(old.Leaf); due != c.due || (err != nil) != c.refused {
			t.Errorf("day %d of %d, CA %d: got %t, %v", c.age, c.leaf, c.ca, due, err)
		}
	}
}
