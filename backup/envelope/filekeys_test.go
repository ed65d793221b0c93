package envelope

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"filippo.io/age"
)

func sealFor(t *testing.T, to age.Recipient, text string) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := age.Encrypt(&b, to)
	if err == nil {
		_, err = io.WriteString(w, text)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestFileKeys: the keys that were collected open exactly the objects that were opened.
func TestFileKeys(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	opened, other := sealFor(t, id.Recipient(), "opened"), sealFor(t, id.Recipient(), "other")
	collected := CollectFileKeys([]age.Identity{id})
	if _, err := age.Decrypt(bytes.NewReader(opened), collected); err != nil {
		t.Fatal(err)
	}
	keys, err := ParseFileKeys(collected.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	r, err := age.Decrypt(bytes.NewReader(opened), keys)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(r); err != nil || string(text) != "opened" {
		t.Errorf("got %q, %v", text, err)
	}
	var none *age.NoIdentityMatchError
	if _, err := age.Decrypt(bytes.NewReader(other), keys); !errors.As(err, &none) {
		t.Errorf("the keys open another object: %v", err)
	}
	if _, err := ParseFileKeys(collected.Bytes()[1:]); err == nil {
		t.Error("truncated keys are accepted")
	}
}
