package setup

import (
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
)

func TestParseKeys(t *testing.T) {
	for _, text := range []string{
		"id\nse/cret==\n",
		"id se/cret==",
		"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=se/cret==\n",
		"# backups\r\nexport AWS_SECRET_ACCESS_KEY='se/cret==' \r\nexport AWS_ACCESS_KEY_ID=\"id\"\r\nAWS_REGION=x\r\n",
		"AWS_ACCESS_KEY_ID=id  # checked\nAWS_SECRET_ACCESS_KEY=\"se/cret==\"\t# rotated in May\n",
		"[default]\naws_access_key_id = id\naws_secret_access_key = se/cret==\n",
		"# for backups\nid\nse/cret==\n",
		"Access key ID,Secret access key\r\nid,se/cret==\r\n",
		"AccessKeyId,SecretAccessKey\nid,se/cret==\n",
		"User name,Password,Access key ID,Secret access key,Console login link\nb,,id,se/cret==,https://a/b\n",
		"sep=;\nKeys of May;\n\"Secret access key\";\"Access key ID\"\n;\n\"se/cret==\"; id \n",
		"Access key ID\tSecret access key\nid\tse/cret==\n",
		"```csv\nAccess key ID,Secret access key\nid,se/cret==\n```\n",
		"AWSAccessKeyId=id\r\nAWSSecretKey=se/cret==",
		"Access Key: id\nSecret Key: se/cret==\nExpiration: no-expiry\n",
		`{"url":"http://a:9001/api/v1","accessKey":"id","secretKey":"se/cret==","api":"s3v4","path":"auto"}`,
		`{"accessKey":"id", "secretKey":"se\/cret=="}`,
		`{"AccessKey": {"UserName": "b", "AccessKeyId": "id", "SecretAccessKey": "se/cret==", "SessionToken": ""}}`,
	} {
		got, err := ParseKeys(text)
		if err != nil || got != (config.S3Keys{ID: "id", Secret: "se/cret=="}) {
			t.Errorf("%q: got %q and %q, %v", text, got.ID, got.Secret, err)
		}
	}
	for text, want := range map[string]string{
		"hunter2":                       "two lines",
		"AWS_ACCESS_KEY_ID=id\nhunter2": "one AWS_ACCESS_KEY_ID",
		"AWS_ACCESS_KEY_ID=\nAWS_SECRET_ACCESS_KEY=hunter2":                          "one AWS_ACCESS_KEY_ID",
		"aws_access_key_id=a\naws_secret_access_key=hunter2\naws_access_key_id=b":    "one AWS_ACCESS_KEY_ID",
		"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=hunter2\nAWS_SESSION_TOKEN=t\n": "temporary",
		`{"accessKey":"id","secretKey":"hunter2","sessionToken":"t"}`:                "temporary",
		`{"accessKey":"id", "secretKey":"hunter2`:                                    "JSON",
		"Access key ID,Secret access key\na,hunter2\nb,hunter2\n":                    "one AWS_ACCESS_KEY_ID",
		"Access key ID,Secret access key\nhunter2\n":                                 "one AWS_ACCESS_KEY_ID",
		"Access key ID,Secret access key\nid\x00,hunter2\n":                          "control characters",
		"user,key\nid,hunter2\n":                                                     "two lines",
		"USER=id\nPASSWORD=hunter2\n":                                                "two lines",
		"\"id\" \"hunter2\"":                                                         "two lines",
	} {
		_, err := ParseKeys(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
