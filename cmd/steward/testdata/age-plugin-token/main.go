// Command age-plugin-token is an age plugin for tests. Its recipients and identities contain native keys.
package main

import (
	"log"
	"os"

	"filippo.io/age"
	"filippo.io/age/plugin"
)

func main() {
	p, err := plugin.New("token")
	if err != nil {
		log.Fatal(err)
	}
	p.HandleRecipient(func(b []byte) (age.Recipient, error) { return age.ParseX25519Recipient(string(b)) })
	p.HandleIdentity(func(b []byte) (age.Identity, error) { return age.ParseX25519Identity(string(b)) })
	os.Exit(p.Main())
}
