package quiet

import "testing"

func TestCheckStop(t *testing.T) {
	for version, graceful := range map[string]bool{"3.5.9": false, "3.5.18": true, "3.6.0": true, "": true} {
		if err := CheckStop(version, true); (err == nil) != graceful {
			t.Errorf("etcd %q: %v", version, err)
		}
		if CheckStop(version, false) == nil {
			t.Errorf("etcd %q without its gateway counts as graceful", version)
		}
	}
}
