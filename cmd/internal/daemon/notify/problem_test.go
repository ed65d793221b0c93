package notify

import (
	"strings"
	"testing"
	"time"
)

func TestSinceIsOfThePresentEpisode(t *testing.T) {
	c := newMasters(t)
	c.see(noQuorum)
	c.pass(1)
	c.see()
	c.pass(3)
	c.see(noQuorum)
	c.pass(1)
	want := "since " + c.now.UTC().Format(time.DateTime)
	if got := strings.Join(c.inbox[chat], ""); !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOwnMinimumAge(t *testing.T) {
	c := newMasters(t)
	down := Problem{Kind: "member-down", Subject: "m3", Warning: true, After: 5 * time.Minute}
	for range 3 { // restarts do not add up
		c.see(down)
		c.pass(4)
		c.see()
		c.pass(1)
	}
	c.expect(chat)
	c.see(down)
	c.pass(40)
	c.expect(chat, "WARNING etcd main: member-down")
	c.see()
	c.pass(8)
	c.expect(chat, "RESOLVED etcd main: member-down")
}
