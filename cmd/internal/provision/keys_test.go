package provision

import (
	"strings"
	"testing"
)

func TestParseKeys(t *testing.T) {
	for _, text := range []string{
		"id\nse/cret==\n",
		"id se/cret==",
		"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=se/cret==\n",
		"# backups\r\nexport AWS_SECRET_ACCESS_KEY='se/cret==' \r\nexport AWS_ACCESS_KEY_ID=\"id\"\r\nAWS_REGION=x\r\n",
		"AWS_ACCESS_KEY_ID=id  # checked\nAWS_SECRET_ACCESS_KEY=\"se/cret==\"\t# rotated in May\n",
		"[default]\naws_access_key_id = id\naws_secret_access_key = se/cret==\n",
	} {
		got, err := ParseKeys(text)
		if err != nil || got != (Keys{ID: "id", Secret: "se/cret=="}) {
			t.Errorf("%q: got %q and %q, %v", text, got.ID, got.Secret, err)
		}
	}
	for text, want := range map[string]string{
		"hunter2":                       "two lines",
		"AWS_ACCESS_KEY_ID=id\nhunter2": "one AWS_ACCESS_KEY_ID",
		"AWS_ACCESS_KEY_ID=\nAWS_SECRET_ACCESS_KEY=hunter2":                          "one AWS_ACCESS_KEY_ID",
		"aws_access_key_id=a\naws_secret_access_key=hunter2\naws_access_key_id=b":    "one AWS_ACCESS_KEY_ID",
		"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=hunter2\nAWS_SESSION_TOKEN=t\n": "temporary",
	} {
		_, err := ParseKeys(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
