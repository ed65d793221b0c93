package membership

import "testing"

func TestFindAsOthersPrint(t *testing.T) {
	c := Cluster{Members: make([]Member, 2)}
	c.Members[0].ID, c.Members[0].PeerURLs = 0x10, []string{"https://10.0.0.1:2380", "https://[fd00::1]:2380"}
	c.Members[1].ID, c.Members[1].ClientURLs = 10, []string{"http://10.0.0.1:2379"}
	for who, want := range map[string]ID{
		"16": 0x10, "memberID:10": 10, "10.0.0.1:2379": 10, "[fd00:0::1]:2380": 0x10, "fd00::1": 0x10,
		"10":       0x10, // hexadecimal comes first
		"10.0.0.1": 0, "10.0.0.1:1": 0, "": 0,
	} {
		if m, err := c.Find(who); m.ID != want || (err == nil) != (want != 0) {
			t.Errorf("%q: got %s (%v), want %s", who, m.ID, err, want)
		}
	}
}
