package conf

import "testing"

func TestQuota(t *testing.T) {
	for setting, want := range map[Setting]Quota{
		{}: DefaultQuota, {Value: "0"}: DefaultQuota, {Value: "8589934592"}: 8 << 30, {Value: "-1"}: NoQuota,
		{Value: "8Gi"}: UnknownQuota, {Unclear: "a script sets it"}: UnknownQuota,
	} {
		if got := (Settings{QuotaFlag: setting}).Quota(); got != want {
			t.Errorf("%+v: got %d, want %d", setting, got, want)
		}
	}
}
