package rolling

import "testing"

func TestCheckGracefulStop(t *testing.T) {
	for version, graceful := range map[string]bool{"3.5.9": false, "3.5.18": true, "3.6.0": true, "": true} {
		if err := CheckGracefulStop(version, true); (err == nil) != graceful {
			t.Errorf("etcd %q: %v", version, err)
		}
		if CheckGracefulStop(version, false) == nil {
			t.Errorf("etcd %q without its gateway counts as graceful", version)
		}
	}
}
